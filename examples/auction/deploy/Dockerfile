# One server of the auction. Titan's manual explains it: docs/operations/deploy.md#docker
FROM node:26.15.1-slim AS base
WORKDIR /app

FROM base AS build
COPY package.json package-lock.json titan-raft-*.tgz ./
RUN npm ci
# Name the program's files, because `COPY . .` would also put keys and data into the image.
COPY *.ts ./
COPY page page
RUN npm run build --if-present && npm prune --omit=dev

FROM base
COPY --from=build /app /app
# A new volume has the owner and the mode of the directory that it is mounted on.
RUN install --directory --owner=node --group=node --mode=0700 /data /backups
# This PATH has the command `titan`, for `docker exec` and `kubectl exec`.
ENV PATH=/app/node_modules/.bin:$PATH \
  NODE_ENV=production \
  NODE_OPTIONS=--max-semi-space-size=16 \
  TITAN_DATA_DIR=/data \
  TITAN_LISTEN=[::]:7100 \
  HOST=0.0.0.0 \
  PORT=8080
USER node
VOLUME /data
EXPOSE 7100 8080
# Not /readyz: some tools restart an unhealthy container, and no restart brings back a majority.
HEALTHCHECK --interval=10s --timeout=5s --start-period=60s CMD node --eval "\
  const url = 'https://127.0.0.1:' + process.env.TITAN_LISTEN.split(':').at(-1) + '/livez'; \
  https.get(url, { rejectUnauthorized: false }, ({ statusCode }) => process.exit(statusCode === 200 ? 0 : 1))"
# Not `npm start`, so that signals reach the program.
CMD ["node", "main.ts"]
