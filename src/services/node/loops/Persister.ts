/**
 * The persist loop. It combines all queued writes into one group and writes the groups in order.
 * After each group, it executes the commands that waited for those writes. The node's main loop
 * (`TurnLoop.ts`) keeps running during a write, so each group holds the writes that were queued
 * during the previous one.
 */
import * as Effect from "effect/Effect"
import { type Command, isEmptyWrite, mergeWrites, type Send, type Write } from "../../../domain/Command.ts"
import { sizeBytes } from "../../../domain/Entry.ts"
import * as Eager from "../../scheduling/Eager.ts"
import type { Handoffs } from "../../scheduling/Handoffs.ts"
import type { Storage, StorageError } from "../../Storage.ts"

/** Commands that may be executed only when a write, and all earlier ones, are durable. */
export type Released = Extract<Command, { readonly _tag: "Send" | "Apply" | "Restore" }>

interface Job {
  readonly write: Write
  then: ReadonlyArray<Released>
}

/**
 * Returns the job's answer to the leader, if the job writes nothing and only sends that answer.
 * Each heartbeat queues such a job while the disk is busy.
 */
const onlyAnswer = ({ then, write }: Job): Send | undefined => {
  const [only] = then
  return then.length === 1 && isEmptyWrite(write) && only?._tag === "Send" &&
      only.message._tag === "AppendEntriesResponse"
    ? only
    : undefined
}

export interface Persister {
  /**
   * Queues a write, and the commands to execute once it is durable (`then`). An empty write only
   * waits for the earlier ones, so if there are none, its commands are executed at once. This may
   * happen before the returned effect runs (`Eager.ts`).
   */
  readonly submit: (write: Write, then: ReadonlyArray<Released>) => Effect.Effect<void>
  /** Returns whether the disk has yet to finish something. */
  readonly isBusy: () => boolean
  /**
   * Returns the start time of the current write, in milliseconds of `now`, and Infinity between
   * writes.
   */
  readonly writingSinceMs: () => number
  readonly run: Effect.Effect<never, StorageError>
}

/**
 * Approximate size limit of a group, in bytes. A larger backlog, as with a slow disk, is written in
 * several groups.
 */
const groupBytesMax = 32 << 20

/**
 * Splits the jobs, in order, into groups of limited size. A job that installs a snapshot begins a
 * new group, because a write can install only one snapshot, and does so before it appends its
 * entries.
 */
const groupJobs = (jobs: ReadonlyArray<Job>): ReadonlyArray<ReadonlyArray<Job>> => {
  if (jobs.length === 1) return [jobs]
  const groups: Array<Array<Job>> = []
  let bytes = Infinity
  for (const job of jobs) {
    const size = job.write.entries.reduce((sum, entry) => sum + sizeBytes(entry), 0)
    if (bytes + size > groupBytesMax || job.write.install !== undefined) {
      groups.push([])
      bytes = 0
    }
    groups[groups.length - 1]?.push(job)
    bytes += size
  }
  return groups
}

export const make = (
  handoffs: Handoffs,
  storage: Storage["Service"],
  release: (command: Released) => Effect.Effect<void>,
  onIdle: () => void,
  now: () => number
): Persister => {
  const jobs = handoffs.mailbox<Job>()
  let outstanding = 0
  let writingSinceMs = Infinity
  /** The last job in the queue. */
  let last: Job | undefined

  /**
   * If this job and the last queued one only answer the same leader, keeps just the newer answer
   * and returns true. So heartbeats don't grow the queue while the disk stalls.
   */
  const supersedes = (job: Job): boolean => {
    const to = onlyAnswer(job)?.to
    if (last === undefined || to === undefined || onlyAnswer(last)?.to !== to) return false
    last.then = job.then
    return true
  }

  const releaseAll = (then: ReadonlyArray<Released>): Effect.Effect<void> => Eager.forEach(then.values(), release)

  const submit: Persister["submit"] = (write, then) => {
    if (outstanding === 0 && isEmptyWrite(write)) return releaseAll(then)
    const job: Job = { write, then }
    if (supersedes(job)) return Effect.void
    outstanding++
    last = job
    jobs.offer(job)
    return Effect.void
  }

  const writeGroup = (group: ReadonlyArray<Job>): Effect.Effect<void, StorageError> => {
    const write = mergeWrites(group.map((job) => job.write))
    writingSinceMs = now()
    const written = isEmptyWrite(write) ? Effect.void : Effect.suspend(() => storage.persist(write))
    return Eager.andThen(written, () => {
      writingSinceMs = Infinity
      return Eager.andThen(Eager.forEach(group.values(), (job) => releaseAll(job.then)), () => {
        // Count the jobs as done only now. Otherwise `submit` could execute the commands of a new
        // empty write at once, ahead of the commands of this group.
        outstanding -= group.length
        if (outstanding === 0) onIdle()
        return Effect.void
      })
    })
  }

  return {
    submit,
    isBusy: () => outstanding > 0,
    writingSinceMs: () => writingSinceMs,
    run: jobs.run((taken) => {
      last = undefined
      return Eager.forEach(groupJobs(taken).values(), writeGroup)
    })
  }
}
