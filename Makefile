# Two commands matter: `make up` and `make test`. Both make .venv from the hashed lock first and reuse it afterwards.
# PYTHON names its interpreter, and replaces another one. The default is Python 3.15 (scripts/find-python).
PYTHON ?=
CONFIG ?= examples/01-quickstart
# Three workers for two cores: many tests wait for processes of their own.
PYTEST_WORKERS ?= 3
ARGS ?=
PARTS ?=
SINCE ?= HEAD
BIN := .venv/bin
UV ?= uv

.DEFAULT_GOAL := help
.PHONY: help up down quick test test-integration test-deep trial soak year lint format types contracts docs site dist bench bench-deps lock clean venv venv-dev

help: ## this list
	@grep -E '^[a-z-]+:.*## ' $(MAKEFILE_LIST) | sed -E 's/:.*## /\t/' | expand -t 18

up: venv ## run the quickstart fleet under a control plane, in the foreground (CONFIG=folder for another)
	@PATH="$(CURDIR)/$(BIN):$$PATH" exec $(BIN)/fleetwarden up --config $(CONFIG)

down: venv ## end that control plane and the services that it started
	@exec $(BIN)/fleetwarden down --services --config $(CONFIG)

quick: venv-dev ## lint, types and the fast tests of what has changed (SINCE=main compares with another commit)
	@env -u PYTHONDONTWRITEBYTECODE $(BIN)/python -P scripts/quick.py $(SINCE)

test: venv-dev ## lint, types, contracts and the fast tests (ARGS="-k words" selects)
	@PYTEST_WORKERS=$(PYTEST_WORKERS) scripts/test fast $(ARGS)

test-integration: venv-dev ## the remaining tests: real servers and engines, the crash matrix, planted faults
	@PYTEST_WORKERS=$(PYTEST_WORKERS) scripts/test integration $(ARGS)

test-deep: venv-dev ## every test at full depth, in parts (PARTS="crash kills" selects; PARTS=--summary shows the last results)
	@FLEETWARDEN_TEST_DEPTH=full $(BIN)/python scripts/components.py ensure
	@PYTEST_WORKERS=$(PYTEST_WORKERS) exec env -u PYTHONDONTWRITEBYTECODE $(BIN)/python -P scripts/deep.py $(PARTS) -- $(ARGS)

trial: venv-dev ## faults on real Docker and Kubernetes, with and without the plane (ARGS="compose/stack" selects)
	@$(BIN)/python scripts/components.py ensure
	@env -u PYTHONDONTWRITEBYTECODE $(BIN)/python -m tests.live.recovery $(ARGS)

soak: venv-dev ## generated histories on a real substrate, in real time (ARGS="compose --seed 1 --minutes 40")
	@$(BIN)/python scripts/components.py ensure
	@exec env -u PYTHONDONTWRITEBYTECODE $(BIN)/python -m tests.histories.guarantees.soak $(ARGS)

year: venv-dev ## a year of releases of a real Compose stack, beside `compose up` (ARGS="--seed 1 --releases 50")
	@$(BIN)/python scripts/components.py ensure
	@exec env -u PYTHONDONTWRITEBYTECODE $(BIN)/python -m tests.histories.guarantees.year $(ARGS)

lint: venv-dev ## ruff: rules and format
	@$(BIN)/ruff check --quiet .
	@$(BIN)/ruff format --check --quiet . || { echo "not formatted: run make format"; exit 1; }

format: venv-dev ## let ruff format and fix what it safely can
	@$(BIN)/ruff check --fix --quiet . ; $(BIN)/ruff format --quiet .

types: venv-dev ## mypy --strict
	@$(BIN)/mypy --no-error-summary

contracts: venv-dev ## the layers, as import contracts
	@$(BIN)/lint-imports --no-cache

docs: venv-dev ## regenerate the CLI, HTTP and settings references
	@$(BIN)/python -P scripts/reference.py

site: venv-dev ## the manual as a web site with search, in build/site
	@$(BIN)/python -m pip --quiet --disable-pip-version-check install --require-hashes --requirement requirements-site.lock
	@$(BIN)/python -P scripts/manual.py

dist: venv ## the wheel, the image and the chart, in dist/; needs docker and helm (ARGS="wheel" selects)
	@$(BIN)/python -P scripts/dist.py $(ARGS)

bench: bench-deps ## the tables of benchmarks/README.md, also written to .benchmarks/ (ARGS="-k words" selects)
	@$(BIN)/python scripts/components.py ensure
	@env -u PYTHONDONTWRITEBYTECODE $(BIN)/python -m pytest benchmarks --benchmark-quiet --durations-min=60 $(ARGS)

bench-deps: venv-dev ## only install the peers that the benchmarks compare against
	@$(BIN)/python -m pip --quiet --disable-pip-version-check install --require-hashes --requirement requirements-bench.lock

lock: ## resolve what pyproject.toml asks for (needs uv; LOCK=--upgrade for the newest): hashes, no addresses
	UV_PYTHON_DOWNLOADS=never $(UV) pip compile pyproject.toml --extra postgres --extra notify --extra docker \
	  --extra kubernetes --extra redis --extra rabbitmq --extra otel --extra oidc --group build \
	  --universal --python-version 3.15 --generate-hashes --annotation-style line $(LOCK) --custom-compile-command "make lock" \
	  --quiet --output-file requirements.lock
	UV_PYTHON_DOWNLOADS=never $(UV) pip compile pyproject.toml --extra dev --group build --universal \
	  --constraint requirements.lock --python-version 3.15 --generate-hashes --annotation-style line $(LOCK) \
	  --custom-compile-command "make lock" --quiet --output-file requirements-dev.lock
	UV_PYTHON_DOWNLOADS=never $(UV) pip compile --group bench --universal \
	  --constraint requirements-dev.lock --python-version 3.15 --generate-hashes --annotation-style line $(LOCK) \
	  --custom-compile-command "make lock" --quiet --output-file requirements-bench.lock
	UV_PYTHON_DOWNLOADS=never $(UV) pip compile --group site --universal \
	  --constraint requirements-dev.lock --python-version 3.15 --generate-hashes --annotation-style line $(LOCK) \
	  --custom-compile-command "make lock" --quiet --output-file requirements-site.lock

clean: ## remove the environment, caches and builds; the quickstart's data stays
	rm -rf .venv .venv-* .venv.lock build dist .mypy_cache .pytest_cache .ruff_cache .hypothesis .import_linter_cache .coverage*
	find . -name __pycache__ -type d -not -path './.git/*' -prune -exec rm -rf {} +

venv:
	@python=$$(PYTHON="$(PYTHON)" scripts/find-python) && exec $$python scripts/venv.py runtime $(if $(PYTHON),--this-python)

venv-dev:
	@python=$$(PYTHON="$(PYTHON)" scripts/find-python) && exec $$python scripts/venv.py dev $(if $(PYTHON),--this-python)
