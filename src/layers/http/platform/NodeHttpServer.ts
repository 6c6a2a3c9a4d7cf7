/**
 * Effect's HTTP server for Node.
 *
 * Only this folder imports `@effect/platform-node` and `@effect/platform-node-shared`. Users of
 * Titan should not have to install those packages, because npm would install `effect` and a Redis
 * client with them. So `bundle.ts` copies the code that this folder uses into `dist`. The folder's
 * exports have explicit types, so that no declaration file refers to the packages.
 */
import * as NodeHttpServer from "@effect/platform-node/NodeHttpServer"
import type * as Duration from "effect/Duration"
import type { Generator } from "effect/http/Etag"
import type { HttpPlatform } from "effect/http/HttpPlatform"
import type { HttpServer } from "effect/http/HttpServer"
import type { ServeError } from "effect/http/HttpServerError"
import type * as Layer from "effect/Layer"
import type { Server } from "node:http"
import type { ListenOptions } from "node:net"
import type { NodeServices } from "./NodeServices.ts"

export interface Options extends ListenOptions {
  readonly gracefulShutdownTimeout?: Duration.Input
  readonly websocket?: { readonly maxPayload?: number }
}

export const layer: (
  make: () => Server,
  options: Options
) => Layer.Layer<HttpServer | HttpPlatform | Generator | NodeServices, ServeError> = NodeHttpServer.layer
