/** `titan store`: prints the size of the store and how far its history goes back. */
import * as Command from "effect/cli/Command"
import * as Effect from "effect/Effect"
import type { Description } from "../../layers/kv/KeyValueClient.ts"
import { byteSize } from "../../services/text/Wording.ts"
import * as Client from "../Client.ts"
import * as StoreRequest from "./StoreRequest.ts"

const text = ({ bytes, compactedRevision, historyBytes, keys, leases, revision }: Description): string =>
  [
    `revision  ${revision}`,
    `keys      ${keys.toLocaleString("en-US")}`,
    `leases    ${leases.toLocaleString("en-US")}`,
    `memory    ${byteSize(bytes)}, including ${byteSize(historyBytes)} for the history`,
    compactedRevision >= revision
      ? "history   none"
      : `history   revisions ${compactedRevision + 1} to ${revision} can be read and watched`
  ].join("\n")

export const command = Command.make("store", Client.flags, (flags) =>
  Effect.gen(function*() {
    const described = yield* StoreRequest.read(flags, (store) => store.describe)
    yield* Client.print(flags, described, text(described))
  })).pipe(
    Command.withDescription("Print the store's revision, its size in memory, and how far its history goes back")
  )
