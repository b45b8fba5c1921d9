# Thin wrappers around the scripts in hack/.

IMG ?= external-etcd-operator:0.3.0
# An image for a registry must suit the cluster's nodes, and most are x86-64. A local image, as for kind, suits this host.
PLATFORM ?= $(if $(findstring /,$(filter-out localhost%,$(IMG))),linux/amd64)
CONTAINER_TOOL ?= docker
KUBECTL ?= kubectl
COVERAGE = hack/python -m coverage

.PHONY: help demo test coverage lint fmt docs manifests docker-build docker-push deploy

help: ## List the targets.
	@awk -F ':.*## ' '/^[a-z-]+:.*## / {printf "  %-14s %s\n", $$1, $$2}' $(MAKEFILE_LIST)

demo: ## Run the demo on a local cluster or on kind.
	hack/demo

test: ## Run hack/test. ARGS selects a tier, layers or areas, for example ARGS="all restore".
	hack/test $(ARGS)

coverage: ## Show the branches that no unit or simulator test takes. ARGS goes to pytest, for example ARGS=tests/unit.
	$(COVERAGE) erase
	$(COVERAGE) run -m pytest -m "not slow" $(ARGS)
	$(COVERAGE) combine --quiet
	$(COVERAGE) report
	$(COVERAGE) html

lint: ## Check style, imports, generated files and types.
	hack/test lint types

fmt: ## Format the Python code.
	hack/python -m ruff format

docs: ## Serve the documentation at http://127.0.0.1:8000.
	hack/python -m mkdocs serve --config-file docs/mkdocs.yml

manifests: ## Regenerate the CRDs and the install manifests.
	hack/generate

docker-build: ## Build the operator image IMG. Accepts PLATFORM, and further options in BUILD_ARGS.
	$(CONTAINER_TOOL) build $(if $(PLATFORM),--platform $(PLATFORM)) $(BUILD_ARGS) -f Containerfile -t $(IMG) .

docker-push: ## Push the operator image IMG.
	$(CONTAINER_TOOL) push $(IMG)

deploy: ## Install the CRDs and the operator, with the image IMG, in the current kubectl context.
	sed 's|image: external-etcd-operator:.*|image: $(IMG)|' deploy/install.yaml | $(KUBECTL) apply -f -
