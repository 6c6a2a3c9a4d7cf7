/**
 * Finds the pages that snapshots can share. It needs only the bytes of the content, because a
 * restore or a recovery stores a snapshot without any state machine.
 */
import type { Plan } from "../../support/CuttingPlan.ts"
import * as SessionContent from "../node/SessionContent.ts"
import * as NamedContent from "./NamedContent.ts"

/** Earlier versions can't read shared pages, and a downgrade is possible below this level. */
const sharingLevel = 5

/** Ends after the last pages, or at content of another format. */
export function* findPages(sizes: NamedContent.FrameSizes): Plan<"Plain" | "Pages"> {
  const level = yield* SessionContent.skipSessions()
  if (level !== undefined && level >= sharingLevel) yield* NamedContent.findPages(sizes)
}
