"""Reconciles ApiServerBindings."""
