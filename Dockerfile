# A server of Titan, and its commands: docs/operations/deploy.md#titan-serve-in-docker
FROM node:26.15.1-slim AS base

FROM base AS build
WORKDIR /titan
COPY package.json package-lock.json ./
RUN npm ci --ignore-scripts
COPY tsconfig.json tsconfig.build.json ./
COPY scripts scripts
COPY src src
RUN npm run build \
  && chmod 755 dist/main.js \
  && npm prune --ignore-scripts --omit=dev --omit=peer

FROM base
COPY --from=build /titan/node_modules /titan/node_modules
COPY --from=build /titan/dist /titan/dist
COPY package.json LICENSE /titan/
# A new volume has the owner and the mode of the directory that it is mounted on.
RUN ln -s /titan/dist/main.js /usr/local/bin/titan \
  && install --directory --owner=node --group=node --mode=0700 /data /certs /backups
ENV NODE_OPTIONS=--max-semi-space-size=16 \
  TITAN_DATA_DIR=/data \
  TITAN_LISTEN=[::]:7100
USER node
VOLUME /data
EXPOSE 7100
# Of /livez, not of /readyz: some restart what is unhealthy, and no restart brings back a majority. Whether it has TLS may be in a file of settings.
HEALTHCHECK --interval=10s --timeout=5s --start-period=60s CMD node --eval "\
  const place = '://127.0.0.1:' + process.env.TITAN_LISTEN.split(':').at(-1) + '/livez'; \
  const ask = (protocol, onError) => \
    require(protocol).get(protocol + place, { rejectUnauthorized: false }, \
      ({ statusCode }) => process.exit(statusCode === 200 ? 0 : 1)).on('error', onError); \
  ask('https', () => ask('http', () => process.exit(1)))"
# No shell in between: signals reach the server.
ENTRYPOINT ["titan"]
CMD ["serve"]
