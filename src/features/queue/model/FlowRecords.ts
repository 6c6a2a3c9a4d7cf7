/**
 * The keys and values that connect the jobs of a flow, which is a tree of parents and children. The
 * keys are below `_titan/flows/QUEUE/ID/`, outside of the keys of the job's queue, so that they
 * still exist when the leader cleans up after a removed job.
 *
 * | key | exists while | value |
 * | --- | --- | --- |
 * | `member` | the job belongs to a flow | a `Member` |
 * | `pending/N` | the job waits for its child N | the child |
 * | `failed/N` | that child, or a job below it, has failed | the failed job |
 * | `done/N` | the child has completed, was removed, or has failed and is passed over | the child, and which of these |
 * | `results/N` | the child has completed | its record, from level 4 on without the payload |
 */
import { allFlows, prefixOf, unescape } from "../../../layers/kv/ReservedPrefixes.ts"
import type { OnChildFailure } from "./Job.ts"
import type { JobRef, Range } from "./JobCommands.ts"
import { textOf } from "./QueueRecords.ts"

export interface Member {
  readonly root: JobRef
  readonly parent?: JobRef & { readonly index: number } | undefined
  readonly children: number
  /**
   * The job's key below `blocked/` in its queue. It is set while the job waits for its children, or
   * for the rest of its flow to be added.
   */
  readonly blocked?: string | undefined
  readonly dueMs?: number | undefined
  /** True if the record of the completed job is kept only until its parent has got the result. */
  readonly isBrief?: boolean | undefined
  /** The job's option `onChildFailure`. It applies from feature level 4 on. */
  readonly onChildFailure?: OnChildFailure | undefined
  /** The number of the job's ancestors. It is stored from feature level 4 on. */
  readonly depth?: number | undefined
  /**
   * The revision at which the job was added. Set only if the job was not part of a flow until it
   * added children while running.
   */
  readonly since?: number | undefined
  /** The positions of all children that the parent has added in the same step as this job. */
  readonly siblings?: Range | undefined
  /** True if the job was cancelled. It is stored from feature level 5 on. */
  readonly isCancelled?: boolean | undefined
  /**
   * Set on the root while the flow is still being added in several commands. No job of the flow
   * begins before the last command has arrived.
   */
  readonly open?: { readonly token: string; readonly atMs: number } | undefined
}

export interface Child extends JobRef {
  readonly state?: "completed" | "removed" | "failed"
}

export const encodeMember = (member: Partial<Member>): string => JSON.stringify(member)

export const decodeMember = (value: Uint8Array): Member => JSON.parse(textOf(value))

export const encodeChild = ({ id, queue, state }: Child): string => JSON.stringify({ queue, id, state })

export const decodeChild = (value: Uint8Array): Child => JSON.parse(textOf(value))

export type FlowKeys = Readonly<Record<"all" | "member" | "pending" | "failed" | "done" | "results", string>>

export const flowKeysOf = ({ id, queue }: JobRef): FlowKeys => {
  const all = prefixOf("flows", queue, id)
  return {
    all,
    member: `${all}member`,
    pending: `${all}pending/`,
    failed: `${all}failed/`,
    done: `${all}done/`,
    results: `${all}results/`
  }
}

/** Returns the key of a child below a prefix such as `pending`. */
export const childKey = (prefix: string, index: number): string => `${prefix}${String(index).padStart(5, "0")}`

export const rangeIn = (prefix: string, { count, from }: Range) => ({
  from: childKey(prefix, from),
  to: childKey(prefix, from + count)
})

/** Returns the job to which a key below `allFlows` belongs. */
export const ownerOf = (key: string): JobRef => {
  const [queue = "", id = ""] = key.slice(allFlows.length).split("/", 2).map(unescape)
  return { queue, id }
}
