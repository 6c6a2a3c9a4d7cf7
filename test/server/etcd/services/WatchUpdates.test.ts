/** The responses of a watch. */
import { assert, it } from "@effect/vitest"
import { Buffer } from "node:buffer"
import { headerBytes, isLastFlag, kinds } from "../../../../src/layers/kv/full-path/WatchFrames.ts"
import { WatchUpdates } from "../../../../src/server/etcd/services/WatchUpdates.ts"

/** Encodes the deletion of a key. */
const deletion = (key: string, isLast: boolean): Buffer => {
  const frame = Buffer.alloc(headerBytes + 2 + key.length)
  frame.writeUInt32BE(frame.length - 4, 0)
  frame[4] = kinds.Delete + (isLast ? isLastFlag : 0)
  frame.writeDoubleBE(7, 5)
  frame.writeUInt16BE(key.length, headerBytes)
  frame.write(key, headerBytes + 2, "latin1")
  return frame
}

it("keys count for the size of a fragment, also of deletions, which have no values", () => {
  const key = "k".repeat(4000)
  const frames = Array.from({ length: 1000 }, (_, i) => deletion(key, i === 999))
  const updates = new WatchUpdates(true).take(Buffer.concat(frames))
  const counts = updates.map((update) => update._tag === "Events" ? [update.events.length, update.isFragment] : [])
  assert.deepStrictEqual(counts, [[254, true], [254, true], [254, true], [238, false]])
})
