/**
 * Saves an edited value. The state of the save is kept in the key's `Draft`, and not in the editor
 * component, because the user may select another key, and so close the editor, before the answer
 * arrives.
 */
import type { Key } from "../state/KeyNames.ts"
import { bytesOf, type Draft, drafts, isBusy, setDraft } from "./Drafts.ts"
import { putKey, readKey } from "./StoreRequests.ts"
import { write, type WriteRequest } from "./Writes.ts"

export const retryMs = 1000

export const pause = (): Promise<unknown> => new Promise((resolve) => setTimeout(resolve, retryMs))

type Requests = Pick<WriteRequest, "send" | "read" | "pause">

const requestsFor = (key: Key, { seen }: Draft, bytes: Uint8Array): Requests => ({
  send: () => putKey(key, seen, bytes),
  read: async () => (await readKey(key)).stored,
  pause
})

/** Stores the value of a draft if the key still is as the user has seen it. */
export const save = async (key: Key, draft: Draft, requestsOf = requestsFor): Promise<void> => {
  const wanted = bytesOf(draft)
  const present = drafts.get(key)
  if (wanted === undefined || (present !== undefined && isBusy(present))) return
  setDraft(key, { ...draft, state: { _tag: "Sending" } })
  const outcome = await write({
    ...requestsOf(key, draft, wanted),
    seen: draft.seen,
    wanted,
    onUnknown: () => setDraft(key, { ...draft, state: { _tag: "Unknown" } })
  })
  setDraft(key, outcome._tag === "Written" ? undefined : { ...draft, state: outcome })
}
