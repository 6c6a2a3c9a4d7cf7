/**
 * Manages the disk space ("room") of the *writer*, the SQLite process in which the leader runs
 * writes. It tells the writer how much space it may use, and has the node free space when a write
 * doesn't fit.
 */
import * as Effect from "effect/Effect"
import type { NodeAccess } from "../../../../services/machine/interface/EarlyWork.ts"
import type { Task } from "../../engine/Writer.ts"
import { pageBytes } from "../../pages/ChangedPages.ts"
import type { Replica } from "../Replica.ts"
import type { LeaderEvents } from "./LeaderEvents.ts"
import { hasOnlyNewStatements, type Request } from "./WriteQueue.ts"
import type { WriterFiles } from "./WriterFiles.ts"

interface Parts {
  readonly node: NodeAccess
  readonly replica: Replica
  readonly now: () => number
  readonly fork: (work: Effect.Effect<unknown>) => unknown
}

/**
 * The interval and the number of checks while `closeWriter` waits for the writer to close. An open
 * transaction can keep the writer open beyond that.
 */
const pauseMs = 10
const pausesMax = 50

/**
 * The most retries of a request that didn't fit on the disk. One may not be enough, because other
 * writes can take the room that was freed for it. The higher limit in `quickRetries` applies
 * shortly after the request's first failure, unless the disk is full.
 */
const retriesMax = 2
const quickRetries = { max: 10, withinMs: 3000 } as const

/**
 * The longest wait for room. It needs a limit, because the deadlines of clients don't run while
 * their requests wait here.
 */
const reclaimMsMax = 30_000

export class WriterRoom {
  readonly #parts: Parts
  readonly #writer: WriterFiles
  readonly #events: LeaderEvents
  readonly #retries = new WeakMap<Request, { readonly count: number; readonly sinceMs: number }>()

  constructor(parts: Parts, writer: WriterFiles, events: LeaderEvents) {
    this.#parts = parts
    this.#writer = writer
    this.#events = events
  }

  /** Tells the writer how much disk space it may use now, by adding that to the first task. */
  withBudget(tasks: ReadonlyArray<Task>): ReadonlyArray<Task> {
    const given = this.#parts.node.disk?.budget()
    if (given === undefined || tasks[0] === undefined) return tasks
    const { size, usedBytes } = this.#parts.replica.pages.ledger
    return tasks.with(0, { ...tasks[0], budget: { ...given, fileBytes: size * pageBytes, usedBytes } })
  }

  /**
   * Decides whether to retry a request that didn't fit on the disk. If so, returns an effect that
   * waits while the node frees space.
   */
  beforeRetry(request: Request): Effect.Effect<unknown> | undefined {
    const { fork, node: { disk }, now } = this.#parts
    if (disk?.budget() === undefined) return undefined
    const { count, sinceMs } = this.#retries.get(request) ?? { count: 0, sinceMs: now() }
    const isQuick = disk.budget()?.isFull === false && now() < sinceMs + quickRetries.withinMs
    const reclaimed = Effect.timeoutOption(disk.reclaim, reclaimMsMax)
    if (count >= (isQuick ? quickRetries.max : retriesMax)) {
      disk.onRefused()
      return undefined
    }
    // Don't retry a request that continues an open transaction. Its client would begin the
    // transaction again, and never learn of the refusal.
    if (hasOnlyNewStatements(request)) {
      fork(reclaimed)
      return undefined
    }
    this.#retries.set(request, { count: count + 1, sinceMs })
    return reclaimed
  }

  /** Returns true if the writer is due to close, or is closing, and so still has its WAL. */
  #hasWornWal(): boolean {
    return this.#writer.state === "Worn" || this.#events.state.writer === "ClosingWriter"
  }

  /** Frees the room of the writer's WAL. The next write opens a new one. */
  readonly closeWriter: Effect.Effect<void> = Effect.gen({ self: this }, function*() {
    this.#writer.wear()
    this.#events.wake()
    for (let i = 0; i < pausesMax && this.#hasWornWal(); i++) yield* Effect.sleep(pauseMs)
  })
}
