/** The type of a node whose requests pass an access check, so each can fail with `Forbidden`. */
import type * as Effect from "effect/Effect"
import type * as Exit from "effect/Exit"
import type * as Stream from "effect/Stream"
import type { Forbidden } from "../errors/RaftErrors.ts"
import type { Service } from "../node/NodeService.ts"

type OrForbidden<T> = T extends Effect.Effect<infer A, infer E> ? Effect.Effect<A, E | Forbidden>
  : T extends Stream.Stream<infer A, infer E> ? Stream.Stream<A, E | Forbidden>
  : T extends (...given: infer P) => infer R ? (...given: P) => OrForbidden<R>
  : never

type EachOrForbidden<T> = T extends (...given: infer P) => Effect.Effect<ReadonlyArray<Exit.Exit<infer A, infer E>>>
  ? (...given: P) => Effect.Effect<ReadonlyArray<Exit.Exit<A, E | Forbidden>>>
  : never

type Single =
  | "propose"
  | "proposeInSession"
  | "openSession"
  | "read"
  | "readStale"
  | "subscribe"
  | "reconfigure"
  | "previewReconfigure"
  | "transferLeadership"
  | "takeSnapshot"
  | "status"

/** The requests that clients can send to a node. A plain node fits too, and never forbids one. */
export type GuardedNode =
  & { readonly [K in Single]: OrForbidden<Service[K]> }
  & { readonly [K in "proposeAll" | "readAll"]: EachOrForbidden<Service[K]> }
