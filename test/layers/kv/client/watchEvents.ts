/**
 * Encodes the events of a watch, in the format that `WatchFrames.ts` describes.
 */
import { Buffer } from "node:buffer"
import type { KeyValue } from "../../../../src/layers/kv/full-path/Operations.ts"
import type { WatchEvent } from "../../../../src/layers/kv/full-path/WatchFrames.ts"

const u16 = (value: number): Buffer => {
  const bytes = Buffer.alloc(2)
  bytes.writeUInt16BE(value)
  return bytes
}
const u32 = (value: number): Buffer => {
  const bytes = Buffer.alloc(4)
  bytes.writeUInt32BE(value)
  return bytes
}
const f64 = (value: number): Buffer => {
  const bytes = Buffer.alloc(8)
  bytes.writeDoubleBE(value)
  return bytes
}

const frame = (kind: number, revision: number, ...content: ReadonlyArray<Uint8Array>): Buffer => {
  const bytes = Buffer.concat([Uint8Array.of(kind), f64(revision), ...content])
  return Buffer.concat([u32(bytes.length), bytes])
}

const itemOf = ({ createRevision, lease, revision, value, version }: KeyValue): Buffer =>
  Buffer.concat([f64(createRevision), f64(revision), f64(version), f64(lease), u32(value.length), value])

const framesOf = (event: WatchEvent): ReadonlyArray<Buffer> => {
  switch (event._tag) {
    case "Started":
      return [frame(1, event.revision, Buffer.from(event.clusterId ?? ""))]
    case "Progress":
      return [frame(2, event.revision)]
    case "Compacted":
      return [frame(3, event.revision)]
    case "Changed":
      return event.changes.map((change, i) => {
        const isLast = event.isLast && i === event.changes.length - 1
        const flags = (isLast ? 0x10 : 0) + (change.previous === undefined ? 0 : 0x20)
        const key = change._tag === "Put" ? change.item.key : change.key
        const items = [...(change._tag === "Put" ? [change.item] : []), ...(change.previous ? [change.previous] : [])]
        return frame(
          (change._tag === "Put" ? 4 : 5) + flags,
          event.revision,
          u16(key.length),
          key,
          ...items.map(itemOf)
        )
      })
  }
}

export const encode = (events: ReadonlyArray<WatchEvent>): Uint8Array => Buffer.concat(events.flatMap(framesOf))
