/**
 * Answers reads that must all see one state of the database, as in a batch or a transaction. They
 * take no lock. A *snapshot* here is an open SQLite read transaction. It needs a separate process,
 * so a request with few reads is first tried without one.
 */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import type * as Fiber from "effect/Fiber"
import * as Semaphore from "effect/Semaphore"
import { randomUUID } from "node:crypto"
import { understood } from "../../../../services/machine/encoding/Reply.ts"
import { slowReadsMax } from "../../model/Limits.ts"
import { doneKind, isWriteKind, type Query, replies, type Statement, timeLimit } from "../../model/Messages.ts"
import type { Replica } from "../Replica.ts"
import { again } from "../replica/PageReplica.ts"
import type { Lent, Snapshot } from "../replica/ReadSnapshots.ts"
import type { LocalDatabase } from "./LocalDatabase.ts"
import { noTicket } from "./SlowQueryTickets.ts"

type Reads = Extract<Query, { readonly _tag: "Reads" }>
type Replies = ReadonlyArray<Uint8Array> | undefined

export interface Parts {
  readonly replica: Replica
  readonly local: LocalDatabase
  /** Answers a read from the latest state. */
  readonly read: (statement: Statement) => Effect.Effect<Uint8Array>
  readonly statementMsMax: number
  readonly bytesMax: number
  readonly fork: (work: Effect.Effect<unknown>) => Fiber.Fiber<unknown>
  /**
   * Returns an effect that waits for the end of a planned transfer of leadership, or `undefined` if
   * none is under way.
   */
  readonly transferEnd: () => Effect.Effect<void> | undefined
}

interface Kept {
  readonly snapshot: Snapshot
  readonly expiry: Fiber.Fiber<unknown>
  /**
   * True if the snapshot's transaction has come to a write, and so needs the write lock. A transfer
   * of leadership doesn't wait for that transaction, because the leader grants no lock while it
   * prepares the transfer.
   */
  readonly needsLock: boolean
}

/**
 * During a transfer of leadership, a new read transaction is held for at most this long. Its client
 * is then told to ask again, because it expects an answer within a second.
 */
const postponedMs = 750

const drainPollMs = 10

/** A request with at most this many statements is first tried without a snapshot. */
const fewStatements = 4

const toReply = (revision: number, all: Replies, state?: { snapshot: string } | { isUnused: true }): Uint8Array =>
  all === undefined ? again : replies.encode({ _tag: "Read", revision, replies: all, ...state })

export class ReadTransactions {
  readonly #parts: Parts
  readonly #kept = new Map<string, Kept>()
  /** The number of running requests whose transactions keep their snapshot. */
  #running = 0
  /**
   * Limits the extra snapshots that are opened once `snapshotLimits.count` is reached. Each lasts
   * for one request.
   */
  readonly #extras = Semaphore.makeUnsafe(slowReadsMax)

  constructor(parts: Parts) {
    this.#parts = parts
  }

  /**
   * Runs the statements with `read`, and stops after a failed one. Returns `undefined` if `read`
   * returns `undefined`, or if the replies are too large.
   */
  readonly #readAll = Effect.fnUntraced(function*(
    this: ReadTransactions,
    { repeated, statements }: Reads,
    read: (statement: Statement, isRepeated: boolean) => ReturnType<Snapshot["read"]>
  ): Effect.fn.Return<Replies> {
    const { bytesMax, statementMsMax } = this.#parts
    const all: Array<Uint8Array> = []
    let endMs = Infinity
    let bytes = 0
    for (const [i, statement] of statements.entries()) {
      const nowMs = yield* Clock.currentTimeMillis
      // The statements after the first new one share one time limit, which starts here. The first
      // new one has its own limit, and may have spent time waiting for a process.
      if (i === repeated + 1) endMs = nowMs + statementMsMax
      const reply = nowMs > endMs ? timeLimit(statementMsMax) : yield* read(statement, i < repeated)
      bytes += reply?.length ?? 0
      if (reply === undefined || reply[0] !== understood || (i > 0 && bytes > bytesMax)) return undefined
      all.push(reply)
      if (i >= repeated && reply[1] !== doneKind) break
    }
    return all
  })

  /**
   * Tries the reads on the latest state, without a snapshot. Returns `undefined` if a write comes
   * between them, or if a read that is repeated from an earlier request can't be answered at once.
   */
  #withoutSnapshot(query: Reads, revision: number): Effect.Effect<Replies> {
    const { read, replica } = this.#parts
    const ifCurrent = (reply: Uint8Array): Uint8Array | undefined => replica.revision === revision ? reply : undefined
    return this.#readAll(query, (statement, isRepeated) => {
      const outcome = replica.readAtOnce(statement)
      if (outcome?._tag === "Done") return Effect.succeed(ifCurrent(replies.encode(outcome)))
      return isRepeated ? Effect.undefined : Effect.map(read(statement), ifCurrent)
    })
  }

  #take(id: string): Snapshot | undefined {
    const kept = this.#kept.get(id)
    this.#kept.delete(id)
    kept?.expiry.interruptUnsafe()
    return kept?.snapshot
  }

  #keep(id: string, snapshot: Snapshot, needsLock: boolean): void {
    const { fork, local } = this.#parts
    const end = Effect.suspend(() => {
      this.#kept.delete(id)
      return snapshot.close
    })
    this.#kept.set(id, { snapshot, needsLock, expiry: fork(Effect.delay(end, local.transactionIdleMs)) })
  }

  readonly #answerFrom = Effect.fnUntraced(
    function*(this: ReadTransactions, snapshot: Lent | undefined, query: Reads, mayKeep: boolean) {
      if (typeof snapshot !== "object") return again
      const { close, read, revision } = snapshot
      const all = yield* Effect.onError(this.#readAll(query, read), () => close)
      const mayBeUnused = query.keeps === "Always" && query.snapshot === undefined
      if (mayBeUnused && (yield* Effect.onError(snapshot.isUnused, () => close))) {
        return yield* Effect.as(close, toReply(revision, all, { isUnused: true }))
      }
      if (all === undefined || !mayKeep) return yield* Effect.as(close, toReply(revision, all))
      const id = query.snapshot ?? randomUUID()
      this.#keep(id, snapshot, all.at(-1)?.[1] === isWriteKind)
      return toReply(revision, all, { snapshot: id })
    }
  )

  readonly #withSnapshot = Effect.fnUntraced(function*(this: ReadTransactions, query: Reads, revision: number) {
    const { local } = this.#parts
    const { keeps, snapshot: known } = query
    const lent = known === undefined ? yield* local.snapshot(revision) : this.#take(known)
    if (lent !== "TooMany") return yield* this.#answerFrom(lent, query, keeps !== "Never")
    // There are too many snapshots, so lend one for this request only. The client must then repeat
    // its earlier reads in each request, but no write has to wait.
    return yield* this.#extras.withPermit(
      Effect.flatMap(local.snapshot(revision, undefined, true), (extra) => this.#answerFrom(extra, query, false))
    )
  })

  readonly answer = Effect.fnUntraced(function*(this: ReadTransactions, query: Reads): Effect.fn.Return<Uint8Array> {
    const { replica, transferEnd } = this.#parts
    // A `StatementReplica` offers no snapshots, because its file can be ahead of its revision.
    if (replica.current._tag === "Statements") return again
    const { revision } = replica
    const { keeps, snapshot: known, statements } = query
    if (known === undefined && keeps !== "Always" && statements.length <= fewStatements) {
      const all = yield* this.#withoutSnapshot(query, revision)
      if (all !== undefined) return toReply(revision, all)
    }
    if (keeps === "Never") return yield* this.#withSnapshot(query, revision)
    // During a transfer of leadership, make the client ask again, so that the next leader takes the
    // snapshot. One that began here would end with the transfer.
    const transfer = known === undefined ? transferEnd() : undefined
    if (transfer !== undefined) return yield* Effect.as(Effect.timeoutOption(transfer, postponedMs), noTicket)
    return yield* Effect.acquireUseRelease(
      Effect.sync(() => this.#running++),
      () => this.#withSnapshot(query, revision),
      () => Effect.sync(() => this.#running--)
    )
  })

  /**
   * Returns an effect that waits for the open read transactions, or `undefined` if none is open.
   */
  drain(): Effect.Effect<unknown> | undefined {
    const isReading = (): boolean => this.#running > 0 || [...this.#kept.values()].some((one) => !one.needsLock)
    return isReading() ? Effect.repeat(Effect.sleep(drainPollMs), { while: isReading }) : undefined
  }
}
