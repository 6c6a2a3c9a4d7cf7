/** Keys, values and changes as JSON, in the format of the HTTP API. */
import type { Change, Entry } from "../../layers/kv/KeyValueClient.ts"
import { type Item, toItem } from "../../server/api/store/Items.ts"
import { keyJson } from "../../server/api/store/KeyRanges.ts"

/** Returns a key with its value and metadata as JSON. With `keysOnly`, the value is left out. */
export const entry = ({ keyBytes, ...others }: Entry, keysOnly = false): Item =>
  toItem({ ...others, key: keyBytes }, keysOnly)

const present = (change: Change): object => change.type === "put" ? entry(change) : keyJson(change.keyBytes)

export const change = (given: Change): object => {
  const { position, previous, revision, type } = given
  const before = previous === undefined ? {} : { previous: entry(previous) }
  return { revision, type, ...present(given), ...before, position }
}
