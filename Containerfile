# Build with: make docker-build
# Docker without buildx must be able to build this file, so it uses no BuildKit syntax such as RUN --mount.
# BASE is the runtime image. BUILD_BASE must have pip, and the same Python version at the same path.
ARG BASE=docker.io/library/python:3.13-slim-trixie
ARG BUILD_BASE=${BASE}

# Install the dependencies in a separate layer, so that code changes do not rebuild it.
# The operator uses only kubernetes.aio, and few of its generated models. To reduce the image size, the synchronous
# models are removed (60 MB) and the asynchronous ones are not compiled (30 MB).
# The PIP_ arguments select a package mirror. pip checks the hash of every file that it gets from there.
FROM ${BUILD_BASE} AS dependencies
ARG PIP_INDEX_URL
ARG PIP_TRUSTED_HOST
WORKDIR /src
COPY operator/requirements.txt operator/requirements-build.txt ./
RUN python3 -m pip install --disable-pip-version-check --no-cache-dir --no-compile --only-binary=:all: \
      --target /opt/build --require-hashes -r requirements-build.txt \
 && python3 -m pip install --disable-pip-version-check --no-cache-dir --no-compile --only-binary=:all: \
      --target /opt/dependencies --require-hashes -r requirements.txt \
 && rm -rf /opt/dependencies/bin \
 && find /opt/dependencies -depth \( -type d \( -name tests -o -name test \) -o -name '*.pyi' -o -name '*.pyx' \
      -o -name '*.pxd' -o -name '*.c' \) -exec rm -rf {} + \
 && find /opt/dependencies/kubernetes/client/models /opt/dependencies/kubernetes/client/api \
      -name '*.py' ! -name __init__.py -delete \
 && python3 -m compileall -q -j 0 --invalidation-mode unchecked-hash \
      -x 'kubernetes/aio/client/(models|api)/' /opt/dependencies

# Install the operator, and import every module to check that no required file was removed above.
# README.md is an empty placeholder, so that documentation changes do not rebuild this layer.
FROM dependencies AS package
COPY pyproject.toml LICENSE ./
COPY operator operator
RUN touch README.md \
 && PYTHONPATH=/opt/build python3 -m pip install --disable-pip-version-check --no-index --no-deps \
      --no-build-isolation --no-compile --target /opt/operator . \
 && python3 -m compileall -q --invalidation-mode unchecked-hash /opt/operator \
 && PYTHONPATH=/opt/operator:/opt/dependencies python3 -c 'import importlib, pkgutil, etcd_operator; \
[importlib.import_module(m.name) for m in pkgutil.walk_packages(etcd_operator.__path__, "etcd_operator.") \
 if not m.name.endswith("__main__")]'

# The runtime image has no pip or compiler. The standard library is precompiled because the file system is read-only.
# MALLOC_ARENA_MAX saves tens of MiB that per-thread arenas would hold.
FROM ${BASE}
RUN ["python3", "-c", "import compileall, shutil, sysconfig; shutil.rmtree(sysconfig.get_path('purelib') + '/pip', ignore_errors=True); compileall.compile_dir(sysconfig.get_path('stdlib'), quiet=2, workers=0, invalidation_mode=compileall.py_compile.PycInvalidationMode.UNCHECKED_HASH)"]
COPY --from=dependencies /opt/dependencies /opt/dependencies
COPY --from=package /opt/operator /opt/operator
ENV PATH=/opt/operator/bin:/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin \
    PYTHONPATH=/opt/operator:/opt/dependencies \
    PYTHONDONTWRITEBYTECODE=1 \
    PYTHONUNBUFFERED=1 \
    MALLOC_ARENA_MAX=2
LABEL org.opencontainers.image.title="external-etcd-operator" \
      org.opencontainers.image.description="Runs external etcd clusters on Kubernetes and configures kube-apiservers to use them" \
      org.opencontainers.image.licenses="Apache-2.0"
WORKDIR /
USER 65532:65532
ENTRYPOINT ["external-etcd-operator"]
