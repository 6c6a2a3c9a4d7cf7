/**
 * A client with a session (thesis §6.3), for the nodes of a simulated cluster. It repeats each
 * unanswered command with the same sequence number, at another node, until the command is answered
 * or the session has expired. Several of its commands may be under way.
 */
import * as Effect from "effect/Effect"
import * as Semaphore from "effect/Semaphore"
import type { Sequenced, SessionId } from "../../domain/Entry.ts"
import type { NodeId } from "../../domain/NodeId.ts"
import { DiskFull } from "../../services/errors/RaftErrors.ts"
import type { Draws } from "../Draws.ts"
import type { TestCluster } from "../TestCluster.ts"

/** Totals over all clients with sessions in a run. */
export interface Counts {
  /** Sessions that were opened, as far as their clients know. */
  opened: number
  /** Commands that were sent again. */
  retried: number
  /** Commands that ended because their session expired. */
  expired: number
}

interface Parts {
  readonly cluster: TestCluster
  readonly draws: Draws
  /** Chooses the next node to ask; `undefined` if none is up. */
  readonly choose: Effect.Effect<NodeId | undefined>
  /** The time limit of the first attempt, in milliseconds. It doubles with each further attempt. */
  readonly attemptMs: number
  /**
   * The longest pause after the first failed attempt, in milliseconds. The limit doubles with
   * further attempts, but no pause exceeds 400 ms.
   */
  readonly pauseMsMax: number
  readonly counts: Counts
  readonly needsNoEntry?: ((command: Uint8Array) => boolean) | undefined
}

/** The result of one attempt: an answer, or an error that states the outcome. */
type Attempt<A> = { readonly _tag: "Answered"; readonly value: A } | ({ readonly _tag: string } & RequestFailure)

const noAnswer: Attempt<never> = { _tag: "Silence", outcome: "unknown", message: "no answer in time" }
const nobody: Attempt<never> = { _tag: "Nobody", outcome: "not-applied", message: "no server is up" }

/**
 * The fraction of commands that arrive twice, and the longest delay of the copy in milliseconds.
 */
const stragglerRatio = 0.1
const stragglerMsMax = 1000

/** Returns true if the leader has refused a command because the machine's `isFullFor` says so. */
export const isMachineFull = (error: unknown): boolean => error instanceof DiskFull && error.isStoreFull === true

const doubled = (times: number): number => 2 ** Math.min(times, 10)

export class SessionClient {
  readonly #parts: Parts
  readonly #opening = Semaphore.makeUnsafe(1)
  #session: SessionId | undefined
  #next = 1
  /** The numbers of the session's commands that still wait for an answer. */
  #open = new Set<number>()

  constructor(parts: Parts) {
    this.#parts = parts
  }

  /**
   * Asks a node. Each attempt waits longer, because on a slow network the first answers come too
   * late.
   */
  #attempt<A>(
    attempts: number,
    ask: (node: ReturnType<TestCluster["node"]>) => Effect.Effect<A, RequestFailure & { readonly _tag: string }>
  ): Effect.Effect<Attempt<A>> {
    const { attemptMs, choose, cluster } = this.#parts
    return Effect.flatMap(choose, (id): Effect.Effect<Attempt<A>> => {
      if (id === undefined || !cluster.running().includes(id)) return Effect.succeed(nobody)
      return ask(cluster.node(id)).pipe(
        Effect.match({
          onFailure: (error): Attempt<A> => ({
            _tag: isMachineFull(error) ? "MachineFull" : error._tag,
            message: error.message,
            outcome: error.outcome
          }),
          onSuccess: (value): Attempt<A> => ({ _tag: "Answered", value })
        }),
        Effect.timeoutOrElse({ duration: attemptMs * doubled(attempts), orElse: () => Effect.succeed(noAnswer) })
      )
    })
  }

  /** Pauses after a failed attempt, each time for longer, up to 400 ms. */
  #pause(attempts: number): Effect.Effect<void> {
    const { draws, pauseMsMax } = this.#parts
    return Effect.sleep(draws.between(1, Math.min(400, pauseMsMax * doubled(attempts))))
  }

  /** Returns the session. Opens one first if necessary. */
  readonly #begin: Effect.Effect<SessionId> = Effect.suspend(() =>
    this.#opening.withPermits(1)(Effect.gen({ self: this }, function*() {
      for (let attempts = 0; this.#session === undefined; attempts++) {
        const attempt = yield* this.#attempt(attempts, (node) => node.openSession)
        if (attempt._tag !== "Answered" || !("value" in attempt)) {
          yield* this.#pause(attempts)
          continue
        }
        const { cluster, counts } = this.#parts
        cluster.guard(() => cluster.figure3.sessions.opened(attempt.value))
        counts.opened++
        this.#session = attempt.value
        this.#next = 1
        this.#open = new Set()
      }
      return this.#session
    }))
  )

  /**
   * Sends `command` until it is answered. Fails only if the session has expired or the machine is
   * full. The error says whether the command was not applied or its outcome is unknown.
   */
  readonly propose = (command: Uint8Array): Effect.Effect<Uint8Array, RequestFailure> =>
    Effect.flatMap(this.#begin, (session) => {
      const sequence = this.#next++
      const open = this.#open
      open.add(sequence)
      // Remove the sequence number from `open` even if the client gives up. The client never sends
      // this command again, and `firstUnanswered` in its later commands tells the cluster so.
      return Effect.ensuring(
        this.#insist(command, { session, sequence }, open),
        Effect.sync(() => open.delete(sequence))
      )
    })

  #checkAnswer(command: Uint8Array, sequenced: Sequenced, answer: Uint8Array): void {
    const { cluster, needsNoEntry } = this.#parts
    if (needsNoEntry?.(command) !== true) cluster.guard(() => cluster.figure3.sessions.answered(sequenced, answer))
  }

  /**
   * Sends a copy of the command after a delay, by which time its client may have the answer and
   * have moved on. No client waits for the result of the copy, but the session rules check it.
   */
  #straggle(command: Uint8Array, sequenced: Sequenced): Effect.Effect<void> {
    const { cluster, draws } = this.#parts
    const { sessions } = cluster.figure3
    return Effect.gen({ self: this }, function*() {
      yield* Effect.sleep(draws.between(1, stragglerMsMax))
      const attempt = yield* this.#attempt(0, (node) => node.proposeInSession(command, sequenced))
      if ("value" in attempt) this.#checkAnswer(command, sequenced, attempt.value)
      else if (attempt._tag === "SessionExpired") cluster.guard(() => sessions.expired(sequenced))
    })
  }

  #insist(
    command: Uint8Array,
    numbered: { readonly session: SessionId; readonly sequence: number },
    open: ReadonlySet<number>
  ): Effect.Effect<Uint8Array, RequestFailure> {
    const { cluster, counts, draws } = this.#parts
    const { sessions } = cluster.figure3
    return Effect.gen({ self: this }, function*() {
      let isOpen = false
      for (let attempts = 0;; attempts++) {
        if (attempts > 0) counts.retried++
        const sequenced = { ...numbered, firstUnanswered: Math.min(...open) }
        if (draws.happens(stragglerRatio)) {
          isOpen = true
          yield* Effect.forkDetach(this.#straggle(command, sequenced))
        }
        const attempt = yield* this.#attempt(
          attempts,
          (node) => node.proposeInSession(command, sequenced)
        )
        if ("value" in attempt) {
          this.#checkAnswer(command, sequenced, attempt.value)
          return attempt.value
        }
        if (attempt._tag === "SessionExpired") {
          cluster.guard(() => sessions.expired(numbered))
          counts.expired++
          if (this.#session === numbered.session) this.#session = undefined
        }
        if (attempt._tag === "SessionExpired" || attempt._tag === "MachineFull") {
          // If all earlier attempts certainly had no effect, the command was not applied.
          return yield* Effect.fail<RequestFailure>({
            outcome: isOpen ? "unknown" : "not-applied",
            message: attempt.message
          })
        }
        isOpen ||= attempt.outcome === "unknown"
        yield* this.#pause(attempts)
      }
    })
  }
}

/**
 * An error of a request. It says whether the request was not applied or its outcome is unknown
 * (rule R4 of `docs/PROOF.md`).
 */
export interface RequestFailure {
  readonly outcome: "not-applied" | "unknown"
  readonly message: string
}
