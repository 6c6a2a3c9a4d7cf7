/** Keeps one connection for each URL. Opens it when first needed, and again after any failure. */
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Scope from "effect/Scope"
import type { Connect, Connection, Unreachable } from "../../../services/RaftClient.ts"

/** Opens a connection that lives in `scope`, and runs `broken` when it can no longer be used. */
export type Open<To> = (
  to: To,
  scope: Scope.Closeable,
  broken: Effect.Effect<void>
) => Effect.Effect<Connection, Unreachable>

export interface Links {
  /** Returns the connection to `url` if it is open. The `Exit` can be used as an effect. */
  readonly get: (url: string) => Exit.Exit<Connection, Unreachable> | undefined
  /** Waits for the connection. It goes on opening if the caller gives up. */
  readonly connect: Connect
}

/** A connection to one server that is open or being opened. */
interface Link {
  readonly scope: Scope.Closeable
  readonly ready: Deferred.Deferred<Connection, Unreachable>
  open: Exit.Exit<Connection, Unreachable> | undefined
}

export const make = Effect.fnUntraced(function*(open: Open<string>): Effect.fn.Return<Links, never, Scope.Scope> {
  const clientScope = yield* Effect.scope
  const links = new Map<string, Link>()

  /** Removes a link and closes it in the background, which ends the calls that still wait on it. */
  const discard = (url: string, link: Link): Effect.Effect<void> =>
    Effect.suspend(() => {
      if (links.get(url) !== link) return Effect.void
      links.delete(url)
      return Effect.asVoid(Effect.forkIn(Scope.close(link.scope, Exit.void), clientScope))
    })

  const find = Effect.fnUntraced(function*(url: string): Effect.fn.Return<Link> {
    const known = links.get(url)
    if (known !== undefined) return known
    const link: Link = { scope: Scope.forkUnsafe(clientScope), ready: Deferred.makeUnsafe(), open: undefined }
    links.set(url, link)
    const broken = discard(url, link)
    yield* open(url, link.scope, broken).pipe(
      Effect.onExit((exit) => Exit.isFailure(exit) ? broken : Effect.sync(() => void (link.open = exit))),
      Deferred.into(link.ready),
      // Do not run this in the caller's fiber: others wait for the same connection and outlive the
      // caller.
      Effect.forkIn(clientScope)
    )
    return link
  }, Effect.uninterruptible)

  return {
    get: (url) => links.get(url)?.open,
    connect: (url) => Effect.flatMap(find(url), ({ ready }) => Deferred.await(ready))
  }
})
