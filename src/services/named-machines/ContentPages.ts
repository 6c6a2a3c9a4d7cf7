/**
 * Finds the pages of SQL databases in a snapshot's content, so that the storage can share them
 * between snapshots. It works on the bytes alone, because a restore or a recovery stores a snapshot
 * without running any state machine.
 */
import type { Plan } from "../../support/CuttingPlan.ts"
import { firstLevel } from "../../support/Features.ts"
import * as SessionContent from "../snapshot-content/SessionContent.ts"
import * as NamedContent from "./NamedContent.ts"

/**
 * Marks the parts of the content that are database pages. Stops after the last of them, or as soon
 * as the content turns out to have another format.
 */
export function* findPages(sizes: NamedContent.FrameSizes): Plan<"Plain" | "Pages"> {
  const level = yield* SessionContent.skipSessions()
  if (level !== undefined && level >= firstLevel.sharedPages) yield* NamedContent.findPages(sizes)
}
