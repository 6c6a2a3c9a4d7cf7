/**
 * Finds two processes that run under one id. A copy of a data directory has the same disk id as the
 * original, so each process also generates a random process id when it starts.
 *
 * A caller with an unknown process id is normally a restarted server. It is a second process only
 * if the first one still answers on the connection that this server has to it. The connection to a
 * process that has ended is closed already, or fails the ping, so a restart is never refused.
 */
import type * as Clock from "effect/Clock"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import type * as Scope from "effect/Scope"
import { randomUUID } from "node:crypto"
import type { NodeId } from "../../../domain/NodeId.ts"
import { monotonicMs } from "../../../services/time/MonotonicClock.ts"
import type { Contact } from "../../../services/Transport.ts"
import type { PeerConnection } from "../connections/PeerConnection.ts"
import type { Greeting } from "../connections/PeerRpc.ts"
import { type Addresses, isSame } from "./Addresses.ts"
import type { Copy } from "./DuplicateId.ts"

/** The process that this server is connected to under the id of a peer. */
export interface Reached {
  readonly url: string
  readonly connection: PeerConnection
  readonly closed: Deferred.Deferred<void>
}

/**
 * If a caller reports a new address, `findOther` waits at most this long for this server's own
 * first call to that member. That call shows whether the original process still runs.
 */
const firstCallMsMax = 500

/**
 * The time for which a peer's status (`Contact`) goes on showing that a copy of the peer was
 * refused. The refused process stops at once, so an operator would otherwise never see it.
 */
const copyReportMs = 15 * 60_000

/** Returns true if the process answers a ping that is sent now. */
const answers = Effect.fnUntraced(function*({ closed, connection }: Reached) {
  const answered = yield* Deferred.make<boolean>()
  // Run the ping in a detached fiber. An interrupted RPC call tries to send the peer an interrupt
  // message, and would wait if the peer isn't listening.
  yield* Effect.forkDetach(
    Effect.onExit(connection.deliver([]), (exit) => Deferred.succeed(answered, Exit.isSuccess(exit))).pipe(
      Effect.ignore
    ),
    { startImmediately: true }
  )
  return yield* Effect.raceFirst(Deferred.await(answered), Effect.as(Deferred.await(closed), false))
})

export class PeerProcesses {
  readonly own: string = randomUUID()
  readonly #addresses: Addresses
  readonly #reached = new Map<NodeId, Reached>()
  /**
   * For each member, a `Deferred` that completes once this server's first call to that member has
   * succeeded or failed.
   */
  readonly #called = new Map<NodeId, Deferred.Deferred<void>>()
  readonly #copies = new Map<NodeId, { readonly copy: Copy; readonly atMs: number }>()
  readonly #clock: Clock.Clock

  constructor(addresses: Addresses, clock: Clock.Clock) {
    this.#clock = clock
    this.#addresses = addresses
  }

  #firstCall(peer: NodeId): Deferred.Deferred<void> {
    const called = this.#called.get(peer) ?? Deferred.makeUnsafe<void>()
    if (this.#addresses.isMember(peer)) this.#called.set(peer, called)
    return called
  }

  /** Records that a call to `peer` has succeeded or failed, which `findOther` may wait for. */
  called(peer: NodeId): void {
    Deferred.doneUnsafe(this.#firstCall(peer), Exit.void)
  }

  /** Records the connection to `peer` until the scope closes. */
  connected(peer: NodeId, url: string, connection: PeerConnection): Effect.Effect<void, never, Scope.Scope> {
    return Effect.suspend(() => {
      const reached = { url, connection, closed: Deferred.makeUnsafe<void>() }
      this.#reached.set(peer, reached)
      this.called(peer)
      return Effect.addFinalizer(() => {
        if (this.#reached.get(peer) === reached) this.#reached.delete(peer)
        return Deferred.succeed(reached.closed, undefined)
      })
    })
  }

  /** Returns the other process that runs under the id of the calling member, if there is one. */
  findOther(hello: Greeting): Effect.Effect<Reached | undefined> {
    const { from, url } = hello
    const addresses = this.#addresses
    if (!addresses.isMember(from)) return Effect.undefined
    const configured = addresses.configuration.addresses.get(from)
    const hasMoved = url !== undefined && configured !== undefined && !isSame(url, configured)
      && !addresses.isGiven(from, url)
    const probe = Effect.suspend(() => {
      const reached = this.#reached.get(from)
      return reached === undefined || hello.processId === reached.connection.welcome.processId
        ? Effect.undefined
        : Effect.map(answers(reached), (isAlive) => isAlive ? reached : undefined)
    })
    // The caller reports a new address, so it has either moved or is a copy. Wait for this server's
    // own first call to that member. Right after a start there is no connection to the original
    // yet, so a copy would be mistaken for a server that has moved.
    return hasMoved
      ? Effect.andThen(Effect.timeoutOption(Deferred.await(this.#firstCall(from)), firstCallMsMax), probe)
      : probe
  }

  /** Records that two processes with the disk of `peer` are running. */
  metCopy(peer: NodeId, copy: Copy): void {
    this.#copies.set(peer, { copy, atMs: monotonicMs(this.#clock) })
  }

  recentCopy(peer: NodeId): Pick<Contact, "copy"> {
    const met = this.#copies.get(peer)
    if (met === undefined) return {}
    const ageMs = monotonicMs(this.#clock) - met.atMs
    return ageMs < copyReportMs ? { copy: { ...met.copy, ageMs } } : {}
  }
}
