/**
 * Orders the requests for the writer. They run in the order of their arrival, except that the next
 * statement of a transaction that holds the turn goes first. A silent holder loses the turn.
 */
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import type { EarlyCommand } from "../../../services/machine/EarlyWork.ts"
import { migrationMsMax } from "../model/Limits.ts"
import { isSame, type Run, type Version } from "../model/Messages.ts"

export interface Request extends Pick<EarlyCommand, "append" | "answer" | "isAwaited"> {
  readonly run: Run
  readonly store?: Uint8Array | undefined
  /** Set if a client of level 3 has sent it. */
  readonly old?: "Write" | "Rehearsal"
  /** Its reply, if that is decided without the writer. */
  reply?: Uint8Array
  /** The attempts that a failure of the writer or of the log has ended. */
  failures: number
  hasAwaitedMigrations?: boolean
}

export interface Batch {
  readonly requests: ReadonlyArray<Request>
  /** The first request continues the open transaction. */
  readonly isContinued: boolean
}

/** Such a request can run only in the turn of its transaction. */
export const hasOnlyNewStatements = ({ run }: Request): boolean => run.skip === undefined

/** The log commits one group while the writer runs the next. */
const isAlone = ({ reply, run }: Request): boolean => reply !== undefined || run.isLong === true || run.isGroup === true

/** The transaction that is open in the writer. */
interface Holder {
  readonly turn: Version
  /** Others wait until then. */
  untilMs: number
}

/** The shortest and the longest wait for a holder, in milliseconds. */
const holdMsMin = 500
const holdMsMax = 5000

const batchMax = 256
const batchBytesMax = 1 << 20

export class WriteQueue {
  readonly #now: () => number
  readonly #changed = Latch.makeUnsafe()
  #waiting: Array<Request> = []
  #holder: Holder | undefined
  /** The beginning of the latest turn. */
  #sinceMs = 0

  constructor(now: () => number) {
    this.#now = now
  }

  get hasOpenTransaction(): boolean {
    return this.#holder !== undefined
  }

  /** Returns true for the next statements of the open transaction. */
  continues({ run: { turn } }: Request): boolean {
    return turn !== undefined && isSame(turn, this.#holder?.turn)
  }

  add(request: Request): void {
    if (this.continues(request) && this.#isHeld()) this.#waiting.unshift(request)
    else this.#waiting.push(request)
    this.wake()
  }

  /** Puts requests back at the front. */
  putBack(requests: ReadonlyArray<Request>): void {
    if (requests.length === 0) return
    this.#waiting = [...requests, ...this.#waiting]
    this.wake()
  }

  /** Ends the wait of `next`. */
  wake(): void {
    this.#changed.openUnsafe()
  }

  /** Forgets the open transaction. */
  release(): void {
    this.#holder = undefined
    this.wake()
  }

  /** Notes the open transaction. Call the result when its client gets the reply. */
  open(turn: Version, isHeld: boolean, holdMs: number): () => void {
    const holder = this.#holder = { turn, untilMs: isHeld ? Infinity : 0 }
    return () => {
      if (!isHeld) return
      const waitMs = Math.min(Math.max(holdMs, holdMsMin), holdMsMax)
      holder.untilMs = Math.min(this.#now() + waitMs, this.#sinceMs + migrationMsMax)
      if (this.#waiting.length > 0) this.wake()
    }
  }

  #isHeld(): boolean {
    return this.#holder !== undefined && this.#now() < this.#holder.untilMs
  }

  /** Returns the request that may run now. Otherwise waits for a change, and returns nothing. */
  readonly next: Effect.Effect<Request | undefined> = Effect.suspend(() => {
    const [first] = this.#waiting
    if (first !== undefined && (this.continues(first) || !this.#isHeld())) return Effect.succeed(first)
    this.#changed.closeUnsafe()
    const leftMs = first === undefined ? Infinity : (this.#holder?.untilMs ?? 0) - this.#now()
    const changed = this.#changed.await
    const waited = leftMs === Infinity ? changed : Effect.timeoutOption(changed, Math.ceil(leftMs))
    // The other requests of the same message then share the call of the writer.
    return Effect.as(Effect.andThen(waited, Effect.yieldNow), undefined)
  })

  /** Takes the first request and those that can run with it. The open transaction is theirs now. */
  take(): Batch {
    const [first] = this.#waiting
    const isContinued = first !== undefined && this.continues(first)
    if (!isContinued) this.#sinceMs = this.#now()
    this.#holder = undefined
    let count = 0
    let bytes = 0
    for (const request of this.#waiting) {
      if (count > 0 && (isAlone(request) || hasOnlyNewStatements(request))) break
      bytes += request.run.work.length
      if (++count >= batchMax || bytes >= batchBytesMax || isAlone(request) || (request.run.holdMs ?? 0) > 0) break
    }
    return { requests: this.#waiting.splice(0, count), isContinued }
  }

  takeAll(): ReadonlyArray<Request> {
    return this.#waiting.splice(0)
  }
}
