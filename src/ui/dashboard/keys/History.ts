/**
 * Reads the changes of one key, latest first. To find the version before one that was written at
 * revision N, this module reads the key at revision N - 1. Such a read leaves out the value, so it
 * is cheap. Reads can't tell when the key was deleted, so the deletions come from a watch that
 * replays past events.
 */
import { type Key, toBase64 } from "../state/KeyNames.ts"
import { RequestFailed, subscribe } from "../state/Requests.ts"
import { compactedRevision, readVersion, type Version } from "./StoreRequests.ts"
import * as WatchEvents from "./WatchEvents.ts"

export type PastChange =
  | { readonly type: "put"; readonly revision: number; readonly version: Version }
  | { readonly type: "delete"; readonly revision: number }

export interface Sources {
  /** Returns the key as it was after `revision`. */
  readonly versionAt: (revision: number) => Promise<Version | undefined>
  /** The revisions at which the key was deleted. */
  readonly deletions: Promise<ReadonlyArray<number>>
}

/**
 * Yields the key's changes from `revision` backwards, until the store's history has no earlier
 * ones.
 */
export async function* changesOf(revision: number, { deletions, versionAt }: Sources): AsyncGenerator<PastChange> {
  let at = revision
  try {
    while (at > 0) {
      const version = await versionAt(at)
      if (version !== undefined) {
        yield { type: "put", revision: version.revision, version }
        at = version.revision - 1
        if (version.version > 1) continue
      }
      const latest = at
      const deleted = (await deletions).findLast((deletion) => deletion <= latest)
      if (deleted === undefined) return
      yield { type: "delete", revision: deleted }
      at = deleted - 1
    }
  } catch (error) {
    if (!(error instanceof RequestFailed) || error.tag !== "Compacted") throw error
  }
}

/** A watch that is silent for this long is assumed to have delivered all past events. */
const silenceMs = 700

/** Returns the revisions at which the key was deleted, as far as history reaches. */
const readDeletions = async (key: Key): Promise<ReadonlyArray<number>> => {
  const from = await compactedRevision() + 1
  const stop = new AbortController()
  const deletions: Array<number> = []
  let position = WatchEvents.beginning
  let timer: ReturnType<typeof setTimeout> | undefined
  const path = `v1/watch?keyBase64=${encodeURIComponent(toBase64(key))}&only=delete&from=${from}`
  try {
    await subscribe(path, (event) => {
      clearTimeout(timer)
      timer = setTimeout(() => stop.abort(), silenceMs)
      const [next, step] = WatchEvents.next(position, event)
      position = next
      if (step._tag === "Changed") deletions.push(...step.changes.map(({ revision }) => revision))
    }, stop.signal)
  } catch (error) {
    if (!stop.signal.aborted) throw error
  }
  return deletions
}

export const historyOf = (key: Key, revision: number): AsyncGenerator<PastChange> => {
  const deletions = readDeletions(key)
  // Avoid an unhandled rejection. `changesOf` gets the error when it awaits the deletions.
  deletions.catch(() => undefined)
  return changesOf(revision, { versionAt: (at) => readVersion(key, at), deletions })
}
