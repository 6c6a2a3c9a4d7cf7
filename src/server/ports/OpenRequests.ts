/**
 * Lets running requests finish before a server stops. It covers the routes that a program which
 * embeds Titan has added to the server's port.
 */
import * as Effect from "effect/Effect"
import { HttpServerRequest } from "effect/http/HttpServerRequest"
import * as HttpServerResponse from "effect/http/HttpServerResponse"
import * as Latch from "effect/Latch"
import type * as Scope from "effect/Scope"
import * as RequestBody from "../../layers/http/RequestBody.ts"
import { Deadline } from "../../services/node/snapshots/FinalSnapshot.ts"

type Response = HttpServerResponse.HttpServerResponse

const refusal: Response = HttpServerResponse.text(
  "this server is stopping and has not handled the request; send it to another server\n",
  { status: 503, headers: { "retry-after": "1", connection: "close" } }
)

const notReady: Response = HttpServerResponse.jsonUnsafe(
  { _tag: "NotReady", message: "this server is stopping" },
  { status: 503 }
)

const overdue = "requests to the program's routes did not finish in time, so the stop interrupts them: "
  + "move long work to a queue, and send endless streams as server-sent events or over a WebSocket"

export class OpenRequests {
  readonly #open = new Set<HttpServerRequest>()
  readonly #idle = Latch.makeUnsafe(true)
  #isStopping = false

  /**
   * Answers `/readyz` with 503 once the stop has begun, so that load balancers avoid this server.
   */
  readiness(path: string): Effect.Effect<Response> | undefined {
    return this.#isStopping && path === "/readyz" ? Effect.succeed(notReady) : undefined
  }

  /**
   * Counts a request until its response is sent. WebSockets and server-sent events don't count,
   * because they have no end and would delay every stop.
   */
  track<E, R>(answer: Effect.Effect<Response, E, R>): Effect.Effect<Response, E, R | HttpServerRequest | Scope.Scope> {
    return Effect.gen({ self: this }, function*() {
      const request = yield* HttpServerRequest
      if (this.#isStopping) return yield* Effect.as(RequestBody.drain(request), refusal)
      if (request.headers.upgrade?.toLowerCase() === "websocket") return yield* answer
      const remove = (): Effect.Effect<void> => Effect.sync(() => this.#remove(request))
      yield* Effect.acquireRelease(Effect.sync(() => this.#add(request)), remove)
      // Stop counting a request that fails, as it does if none of the program's routes matches.
      // Such a request may go on to Titan's dashboard, whose streams never end.
      const response = yield* Effect.tapError(answer, remove)
      if (response.headers["content-type"]?.startsWith("text/event-stream")) this.#remove(request)
      return response
    })
  }

  #add(request: HttpServerRequest): void {
    this.#open.add(request)
    this.#idle.closeUnsafe()
  }

  #remove(request: HttpServerRequest): void {
    this.#open.delete(request)
    if (this.#open.size === 0) this.#idle.openUnsafe()
  }

  /** Refuses new requests, and waits for the open ones until the deadline. */
  readonly drain: Effect.Effect<void> = Effect.gen({ self: this }, function*() {
    this.#isStopping = true
    if (this.#open.size === 0) return
    yield* Effect.raceFirst(this.#idle.await, yield* Deadline)
    if (this.#open.size > 0) yield* Effect.annotateLogs(Effect.logWarning(overdue), { requests: this.#open.size })
  })
}
