/**
 * Lets requests wait for the migrations of one server. Calls from the application inside that
 * server always wait. Other clients may run an earlier version of the application, so they wait
 * only if a table or column is missing.
 */
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import { DeadlineExceeded } from "../../../../services/client/ClientErrors.ts"
import { DatabaseError } from "../../client/DatabaseError.ts"
import { migrationWaitMs } from "../../model/Limits.ts"
import { type Failure, kindOf, orUndefined, replies, stoppedKind } from "../../model/Messages.ts"

/**
 * A `Failed` reply has a fixed size below this. So a longer reply can't be one, and need not be
 * decoded to find that out.
 */
const failureBytesMax = 512

/**
 * The kind byte of an `Open` reply. Such a reply can also report a failure, after the results of
 * earlier statements.
 */
const open = kindOf({
  _tag: "Open",
  turn: { term: 0, serial: 0 },
  revision: 0,
  results: [],
  isWrite: false,
  isHeld: false
})

const missingIn = (reply: Uint8Array): Failure | undefined => {
  const outcome = reply.length > failureBytesMax && reply[1] !== open && reply[1] !== stoppedKind
    ? undefined
    : orUndefined(() => replies.decode(reply))
  const failure = outcome?._tag === "Open" ? outcome.failure : outcome && "reason" in outcome ? outcome : undefined
  return /no such |has no column named /.test(failure?.message ?? "") ? failure : undefined
}

export class MigrationGate {
  readonly #name: string
  readonly #ended: Latch.Latch
  #failure: string | undefined
  /** The reason why the latest attempt to apply the migrations has to be repeated. */
  delay: string | undefined

  constructor(name: string, hasMigrations: boolean) {
    this.#name = name
    this.#ended = Latch.makeUnsafe(!hasMigrations)
  }

  /** True once all migrations are applied on this server. */
  get isOpen(): boolean {
    return this.#failure === undefined && this.#ended.isOpen()
  }

  end(failure?: string): void {
    this.#failure = failure
    this.#ended.openUnsafe()
  }

  #pending(): string {
    const reason = this.delay === undefined ? "; try again" : `: ${this.delay}`
    return `the migrations of the database ${this.#name} are not applied yet${reason}`
  }

  /**
   * Waits for the migrations before a call of this server's own program. Fails if they have failed,
   * or haven't ended within `deadlineMs`.
   */
  enter(url: string, deadlineMs: number): Effect.Effect<void, DatabaseError | DeadlineExceeded> {
    return Effect.flatMap(Effect.timeoutOption(this.#ended.await, deadlineMs), () => {
      if (this.isOpen) return Effect.void
      const attempts = [{ url, reason: this.#pending() }]
      return Effect.fail(
        this.#failure === undefined
          ? new DeadlineExceeded({ deadlineMs: Math.ceil(deadlineMs), attempts })
          : new DatabaseError({ reason: "Migration", message: `not applied: ${this.#failure}` })
      )
    })
  }

  /** Waits for the migrations for at most `migrationWaitMs`. Clients outside this server use it. */
  readonly settled: Effect.Effect<void> = Effect.suspend(() =>
    this.#ended.isOpen() ? Effect.void : Effect.asVoid(Effect.timeoutOption(this.#ended.await, migrationWaitMs))
  )

  /**
   * Returns true if the reply reports a missing table or column while the migrations are pending or
   * have failed.
   */
  concerns(reply: Uint8Array): boolean {
    return !this.isOpen && missingIn(reply) !== undefined
  }

  /** If the reply reports a missing table or column, adds why the migrations aren't applied. */
  explain(reply: Uint8Array): Uint8Array {
    const failure = this.isOpen ? undefined : missingIn(reply)
    if (failure === undefined) return reply
    return replies.encode(
      this.#failure === undefined
        ? { ...failure, _tag: "Failed", reason: "Migration", code: 0, message: this.#pending() }
        : { ...failure, _tag: "Failed", message: `${failure.message}; ${this.#failure}` }
    )
  }

  /** Runs a statement, and again after the migrations if it has missed a table or column. */
  around(answer: () => Effect.Effect<Uint8Array>): Effect.Effect<Uint8Array> {
    if (this.isOpen) return answer()
    return Effect.filterOrElse(
      answer(),
      (reply) => missingIn(reply) === undefined,
      () => Effect.map(Effect.andThen(this.settled, answer), (again) => this.explain(again))
    )
  }
}
