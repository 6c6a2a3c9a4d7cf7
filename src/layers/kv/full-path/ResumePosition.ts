/** The positions of clients in a watch, as text. */
import type { LogIndex } from "../../../domain/Entry.ts"
import type { WatchRequest } from "./Messages.ts"

/**
 * The position of a client in a watch, as text. It has the form `REVISION@TIMELINE`, because a
 * revision has a meaning only in its own timeline: the life of a cluster from its creation, restore
 * or recovery up to the next restore or recovery. `REVISION` alone is valid too. Below feature
 * level 2, the id of the cluster takes the place of the timeline.
 */
const position = /^(\d{1,16})(?:@(.+))?$/

/** Returns the position from which a watch resumes with the changes after `revision`. */
export const positionAfter = (revision: LogIndex, clusterId: string | undefined): string =>
  clusterId === undefined ? String(revision) : `${revision}@${clusterId}`

/** Returns the start of a watch that goes on after a position, if `text` is a position. */
export const startAfter = (text: string): Pick<WatchRequest, "from" | "clusterId"> | undefined => {
  const [, revision, clusterId] = position.exec(text) ?? []
  const from = Number(revision) + 1
  if (!Number.isSafeInteger(from)) return undefined
  return clusterId === undefined ? { from } : { from, clusterId }
}
