# Image with a Concord node and the `concord` CLI. Build it with: docker build -f configs/Dockerfile -t concord .
FROM node:26-bookworm-slim AS build
WORKDIR /opt/concord
COPY . .
# `npm ci` also builds. Pruning needs --include=prod, because `include` in .npmrc would otherwise override --omit=dev.
RUN npm ci --no-audit --no-fund \
 && npm prune --omit=dev --include=prod --ignore-scripts --no-audit --no-fund \
 && rm dist/.tsbuildinfo

FROM node:26-bookworm-slim
COPY --from=build /opt/concord/package.json /opt/concord/package.json
COPY --from=build /opt/concord/node_modules /opt/concord/node_modules
COPY --from=build /opt/concord/dist /opt/concord/dist
COPY --from=build /opt/concord/configs /opt/concord/configs
COPY configs/container.yaml /etc/concord/node.yaml
# A new volume inherits its owner from the directory that it is mounted on.
RUN ln -s /opt/concord/dist/node/main.js /usr/local/bin/concord-node \
 && ln -s /opt/concord/dist/tui/main.js /usr/local/bin/concord \
 && mkdir /data /certs && chown 10001:10001 /data /certs
ENV NODE_ENV=production HOME=/tmp CONCORD_NODE_CONFIG=/etc/concord/node.yaml
USER 10001:10001
VOLUME /data
EXPOSE 7101 7180
HEALTHCHECK --interval=10s --timeout=5s --start-period=30s --retries=6 \
  CMD ["node", "-e", "fetch('http://127.0.0.1:7180/healthz').then(({ ok }) => process.exit(ok ? 0 : 1), () => process.exit(1))"]
# The node is the container's main process, so it receives signals directly.
ENTRYPOINT ["concord-node"]
