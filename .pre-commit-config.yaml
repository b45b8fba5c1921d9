# The hooks call hack/test, so they use the same checks and tool versions as CI.
default_install_hook_types: [pre-commit, pre-push]
repos:
- repo: local
  hooks:
  - id: lint
    name: style, imports and generated files
    entry: hack/test lint
    language: system
    pass_filenames: false
    stages: [pre-commit]
  - id: types
    name: types
    entry: hack/test types
    language: system
    pass_filenames: false
    types: [python]
    stages: [pre-push]
