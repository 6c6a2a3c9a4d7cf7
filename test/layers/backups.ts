/** Creates backups without a cluster, with some keys and a session. */
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import { Buffer } from "node:buffer"
import * as Configuration from "../../src/domain/Configuration.ts"
import type { EntryId } from "../../src/domain/Entry.ts"
import { Sessions } from "../../src/domain/Session.ts"
import * as SnapshotFormat from "../../src/layers/wire/SnapshotFormat.ts"
import * as SessionContent from "../../src/services/snapshot-content/SessionContent.ts"
import * as TextStore from "./kv/textStore.ts"

export interface Saved {
  readonly clusterId: string
  readonly last: EntryId
  readonly keys: ReadonlyArray<string>
}

export const some: Saved = { clusterId: "lost", last: { term: 3, index: 40 }, keys: ["a", "b", "c"] }

/** Returns the bytes of a backup. The key at `i` has the revision `i + 1`. */
export const bytesOf = Effect.fnUntraced(function*({ clusterId, keys, last }: Saved) {
  const store = TextStore.make()
  for (const [i, key] of keys.entries()) {
    store.apply({ _tag: "Put", key, value: Buffer.from(`value of ${key}`) }, { index: i + 1, term: 1 })
  }
  const sessions = new Sessions()
  sessions.open(2, { _tag: "OpenSession", timeMs: 5, sessionsMax: 10, timeoutMs: 1000 })
  const configuration = Configuration.ofVoters(["n1", "n2", "n3"])
  const encoder = SnapshotFormat.encoder({ clusterId, takenBy: "n2", last, configuration })
  const content = yield* Stream.runCollect(SessionContent.write(sessions.capture(), yield* store.snapshot))
  for (const piece of content) encoder.add(piece)
  return Buffer.concat([encoder.head, ...content, encoder.trailer()])
})
