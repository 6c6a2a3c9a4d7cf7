/**
 * Judges the size of a part with a quota at each revision.
 */
import type * as KeyValueClient from "../../../../../src/layers/kv/Client.ts"
import { keyOverheadBytes } from "../../../../../src/layers/kv/store/PartSizes.ts"
import type { Stage } from "../../Stage.ts"
import { team } from "./Shape.ts"

const ofTeam = new RegExp(`^_titan/(queues|flows)/${team}`)

/** Results and moves may use a quarter more than the quota. */
const reserve = 1.25

/** The room beyond that, for the keys of workers and for short ends of jobs. */
const extraBytes = 256 << 10

export const checkQuota = (stage: Stage, bytesMax: number, revisions: Iterable<KeyValueClient.Changes>): void => {
  const sizes = new Map<string, number>()
  let bytes = 0
  for (const { changes, revision } of revisions) {
    for (const change of changes.filter(({ key }) => ofTeam.test(key))) {
      const size = change.type === "put" ? keyOverheadBytes + change.key.length + change.value.length : 0
      bytes += size - (sizes.get(change.key) ?? 0)
      sizes.set(change.key, size)
    }
    if (bytes <= reserve * bytesMax + extraBytes) continue
    return stage.fail("a quota holds", `the part has ${bytes} of ${bytesMax} bytes at revision ${revision}`)
  }
}
