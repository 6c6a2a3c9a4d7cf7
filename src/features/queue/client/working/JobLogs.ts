/** Writes and reads the logs of jobs. */
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Arguments from "../../../../layers/kv/Arguments.ts"
import { malformed } from "../../../../layers/kv/client/StoreAccess.ts"
import * as Txn from "../../../../layers/kv/client/Txn.ts"
import { logBytesMax, logLineMax } from "../../model/Limits.ts"
import { decodeLog, encodeLogLine } from "../../model/QueueRecords.ts"
import { lastLines } from "../../model/rules/LogRules.ts"
import type { HeldJob } from "../HeldJobs.ts"
import { countKey, type QueueClient, type RequestError, run } from "../QueueClient.ts"

/** The lines that are sent together once the previous command has been answered. */
interface Batch {
  lines: Array<Uint8Array>
  bytes: number
  readonly isStored: Deferred.Deferred<void, RequestError>
}

/** The log of one attempt. It stores lines in order, even if the handler doesn't wait for them. */
export class Writer {
  readonly #queue: QueueClient
  readonly #job: HeldJob
  #next: Batch | undefined
  /**
   * Waits until all lines so far are stored. Lines that arrive after the attempt's end are lost.
   */
  stored: Effect.Effect<void> = Effect.void

  constructor(queue: QueueClient, job: HeldJob) {
    this.#queue = queue
    this.#job = job
  }

  /**
   * Adds a line to the next batch. Call it uninterruptibly, so that every batch is sent. `restore`
   * makes only the wait for the servers' answer interruptible.
   */
  add(
    text: string,
    restore: <E>(wait: Effect.Effect<void, E>) => Effect.Effect<void, E>
  ): Effect.Effect<void, RequestError> {
    if (typeof text !== "string") return Effect.fail(malformed(`log takes a string, but got ${Arguments.shown(text)}`))
    const line = text.length > logLineMax ? `${text.slice(0, logLineMax - 1)}…` : text
    const bytes = encodeLogLine(line)
    const isFirst = this.#next === undefined
    const batch = this.#next ??= { lines: [], bytes: 0, isStored: Deferred.makeUnsafe() }
    batch.lines.push(bytes)
    batch.bytes += bytes.length
    if (batch.bytes > 2 * logBytesMax) Object.assign(batch, { lines: [lastLines(batch.lines)], bytes: logBytesMax })
    return Effect.andThen(isFirst ? this.#send(batch) : Effect.void, restore(Deferred.await(batch.isStored)))
  }

  #send(batch: Batch): Effect.Effect<unknown> {
    const { id, revision, worker } = this.#job
    const before = this.stored
    const send = Effect.suspend(() => {
      this.#next = undefined
      return Effect.asVoid(this.#queue.send({ _tag: "Log", worker, id, revision, lines: lastLines(batch.lines) }))
    })
    this.stored = Effect.ignore(Deferred.await(batch.isStored))
    return Effect.forkDetach(Deferred.into(Effect.andThen(before, send), batch.isStored))
  }
}

/**
 * Returns the log of a job, or no lines if the job is gone. It reads the job's own keys to check
 * that the job exists, because the log of a removed job is deleted only a moment later.
 */
export const read = Effect.fnUntraced(function*({ keys, store }: Pick<QueueClient, "keys" | "store">, id: string) {
  const { results: [older, latest, { items: [job] }, ended] } = yield* run(
    store,
    Txn.get(keys.olderLog(id)),
    Txn.get(keys.log(id)),
    Txn.range({ key: keys.job(id) }, { keysOnly: true }),
    countKey(keys.endOf(id))
  )
  const parts = job === undefined && ended.count === 0 ? [] : [older, latest]
  const since = job?.createRevision ?? 0
  return decodeLog(lastLines(parts.flatMap((part) => part !== undefined && part.revision > since ? [part.value] : [])))
})
