/**
 * Corrects the cluster id of a directory. The id becomes permanent with the first vote or entry.
 * Until then, the directory takes the id that it is opened with, so that the operator can correct a
 * mistake in the first list of servers, from which the id may be derived.
 */
import * as Effect from "effect/Effect"
import type { Configuration } from "../../../domain/Configuration.ts"
import type { Identity } from "../../../services/Storage.ts"
import * as File from "./File.ts"
import * as Recovery from "./Recovery.ts"
import * as Segment from "./Segment.ts"

/** The initial state of a log without votes and entries. */
export interface Unused {
  readonly configuration: Configuration | undefined
}

/**
 * Returns the initial state of an unused log. Returns `undefined` if the log has, or ever had, a
 * vote or an entry.
 */
export const unused = Effect.fnUntraced(function*(stored: ReadonlyArray<Recovery.Stored>) {
  const [first, second] = stored
  if (first === undefined || second !== undefined || first.header.firstSequence !== 1) return undefined
  const { log: { configuration, entries, hardState, prev } } = yield* Recovery.read(stored)
  const hasPromised = hardState !== undefined && (hardState.term > 0 || hardState.votedFor !== undefined)
  return hasPromised || entries.length > 0 || prev.index > 0 ? undefined : { configuration } satisfies Unused
})

/**
 * Replaces the only segment of an unused log with one for another cluster. The disk keeps its id,
 * because other servers may already know it. The caller first deletes the file `disks` (the ids of
 * the other servers' disks), because that file also names the old cluster. After a crash between
 * the two steps, the directory still belongs to the old cluster, and has only forgotten those ids.
 */
export const renew = Effect.fnUntraced(function*(directory: string, identity: Identity, segmentBytes: number) {
  for (const path of (yield* Segment.list(directory)).blanks) yield* File.unlink(path)
  const blank = yield* Segment.makeBlank(directory, 0, segmentBytes)
  yield* Effect.ensuring(Segment.open(blank, { identity, firstSequence: 1 }), File.close(blank.fd))
})
