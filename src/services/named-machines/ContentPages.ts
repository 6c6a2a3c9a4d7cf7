/**
 * Finds the pages that snapshots can share. It needs only the bytes of the content, because a
 * restore or a recovery stores a snapshot without any state machine.
 */
import type { Plan } from "../../support/CuttingPlan.ts"
import { firstLevel } from "../../support/Features.ts"
import * as SessionContent from "../snapshot-content/SessionContent.ts"
import * as NamedContent from "./NamedContent.ts"

/** Ends after the last pages, or at content of another format. */
export function* findPages(sizes: NamedContent.FrameSizes): Plan<"Plain" | "Pages"> {
  const level = yield* SessionContent.skipSessions()
  if (level !== undefined && level >= firstLevel.sharedPages) yield* NamedContent.findPages(sizes)
}
