# Build from the root of the repository:
#
#     docker build --file deploy/Dockerfile --tag gramme:local .
#
# Both images need a shell, the same C library (glibc or musl), and Node.js 26 or later.
# The build image also needs npm and tar.
ARG BUILD_IMAGE=node:26.15.1-slim
ARG RUN_IMAGE=node:26.15.1-slim

FROM ${BUILD_IMAGE} AS build
WORKDIR /source
COPY package.json package-lock.json .npmrc ./
RUN npm ci --ignore-scripts --no-audit
COPY . .
RUN mkdir /packed && npm pack --loglevel warn --pack-destination /packed

# `npm install TARBALL` would ignore the lock file, so the tarball is unpacked next to it instead.
# RocksDB and AWS's credential provider are optional peer dependencies. They are not named in
# `npm install`, so that they keep the versions of the lock file.
WORKDIR /opt/gramme
RUN cat /packed/*.tgz \
    | node -e 'process.stdin.pipe(require("node:zlib").createGunzip()).pipe(process.stdout)' \
    | tar --extract --file - --strip-components 1 --no-same-owner \
  && cp /source/package-lock.json /source/.npmrc . \
  && for name in @aws-sdk/credential-provider-node @harperfast/rocksdb-js; do \
    npm pkg set "dependencies.$name=$(node --print "require('./package.json').devDependencies['$name']")" || exit; \
  done \
  && npm pkg delete devDependencies peerDependencies peerDependenciesMeta \
  && npm install --ignore-scripts --no-audit \
  && rm package-lock.json .npmrc \
  && chmod 755 dist/bin/gramme.js

FROM ${RUN_IMAGE}
LABEL org.opencontainers.image.title="Gramme" org.opencontainers.image.licenses="MIT"
COPY --from=build /opt/gramme /opt/gramme
COPY deploy/healthcheck.mjs /opt/gramme/
RUN mkdir -p /usr/local/bin /var/lib/gramme \
  && ln -s /opt/gramme/dist/bin/gramme.js /usr/local/bin/gramme \
  && chmod 644 /opt/gramme/healthcheck.mjs \
  && chown 1000:1000 /var/lib/gramme
# This fails the build if the Node.js or the C library of this image cannot load RocksDB.
RUN cd /opt/gramme && node --input-type=module --eval 'import "@harperfast/rocksdb-js"'

# Kubernetes can enforce runAsNonRoot only for a numeric user.
USER 1000:1000
# `--memory` overrides both variables.
ENV GRAMME_DATA_DIR=/var/lib/gramme GRAMME_ENGINE=rocksdb
# The threads that read rows from the disk in parallel.
ENV UV_THREADPOOL_SIZE=16
# Under a memory limit of 512 MiB, V8 would choose 1 MiB, and collect garbage all the time.
ENV NODE_OPTIONS=--max-semi-space-size=16
# Otherwise malloc keeps the memory that each thread has freed in an arena of its own.
ENV MALLOC_ARENA_MAX=2
WORKDIR /var/lib/gramme
# A node writes nowhere else, so the root file system can be read-only.
VOLUME /var/lib/gramme
EXPOSE 6379 7400 7480 7490
HEALTHCHECK --interval=5s --timeout=5s --start-period=60s \
  CMD ["node", "/opt/gramme/healthcheck.mjs"]

ENTRYPOINT ["gramme"]
# A single node without authentication. These are arguments and not variables, so that a container
# with its own arguments does not inherit the opt-outs.
CMD ["start", \
  "--listen=0.0.0.0:7400", "--advertise=127.0.0.1:7400", "--allow-insecure", \
  "--http=0.0.0.0:7480", "--http-allow-anonymous", \
  "--grpc=0.0.0.0:7490", "--grpc-allow-anonymous", \
  "--redis=0.0.0.0:6379", "--redis-allow-anonymous"]
