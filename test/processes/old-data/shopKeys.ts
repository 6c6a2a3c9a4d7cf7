/** The keys, sessions, leases and counters of `shop.ts`. */
import assert from "node:assert/strict"
import type { TitanClient } from "../../../src/promise.ts"
import type { Version } from "../releases.ts"
import type { Opened } from "./Application.ts"

export interface Receipt {
  /** The revision of the first write. */
  readonly from: number
  readonly items: ReadonlyArray<unknown>
  readonly session: string
  readonly reply: unknown
  readonly lease: number | undefined
  readonly id: number | undefined
}

const itemsOf = async (titan: TitanClient, batch: string): Promise<ReadonlyArray<unknown>> =>
  (await titan.list(`${batch}/`)).items.map(({ key, revision, value, version }) => (
    { key, revision, version, text: new TextDecoder().decode(value) }
  ))

/** Repeats a request until a leader answers it, as a client of the HTTP API must. */
const send = async (endpoints: ReadonlyArray<string>, path: string, request: RequestInit): Promise<unknown> => {
  for (;;) {
    for (const url of endpoints) {
      const response = await fetch(url + path, request).catch(() => undefined)
      if (response !== undefined && response.status < 500) return response.json()
    }
  }
}

const putInSession = (endpoints: ReadonlyArray<string>, session: string, key: string): Promise<unknown> =>
  send(endpoints, `/v1/kv/${encodeURIComponent(key)}`, {
    method: "PUT",
    body: "once",
    headers: { "titan-session": session, "titan-sequence": "1" }
  })

export const store = async (
  titan: TitanClient,
  batch: string,
  { level }: Version,
  endpoints: ReadonlyArray<string>
): Promise<Receipt> => {
  const { revision: from } = await titan.put(`${batch}/replaced`, "1")
  await titan.put(`${batch}/replaced`, "2")
  await titan.put(`${batch}/deleted`, "1")
  await titan.delete(`${batch}/deleted`)
  const opened = await send(endpoints, "/v1/sessions", { method: "POST" }) as { readonly session: number }
  const session = String(opened.session)
  const reply = await putInSession(endpoints, session, `${batch}/in-session`)
  const lease = level >= 1 ? (await titan.leases.grant({ ttl: "1 hour" })).id : undefined
  if (lease !== undefined) await titan.put(`${batch}/leased`, "1", { lease })
  const id = level >= 1 ? await titan.nextId(batch) : undefined
  return { from, items: await itemsOf(titan, batch), session, reply, lease, id }
}

const checkHistory = async (titan: TitanClient, key: string, from: number, { level }: Version): Promise<void> => {
  const changes = titan.watch(key, { from })
  // The first release has no history.
  if (level === 0) return assert.rejects(changes.next(), { _tag: "Compacted" })
  assert.partialDeepStrictEqual((await changes.next()).value, { key, revision: from })
  await changes.return?.()
}

export const check = async (
  titan: TitanClient,
  batch: string,
  { from, id, items, lease, reply, session }: Receipt,
  { endpoints, isRestored, release }: Opened<unknown>
): Promise<void> => {
  const repeated = await putInSession(endpoints, session, `${batch}/in-session`)
  if (isRestored) assert.match(JSON.stringify(repeated), /SessionExpired/)
  else assert.deepEqual(repeated, reply)
  assert.deepEqual(await itemsOf(titan, batch), items)
  if (!isRestored) await checkHistory(titan, `${batch}/replaced`, from, release)
  assert.ok((await titan.put(`${batch}/replaced`, "3")).revision > from)
  if (id !== undefined) assert.ok(await titan.nextId(batch) > id)
  if (lease === undefined) return
  assert.equal((await titan.leases.revoke(lease)).deleted, 1)
  assert.equal(await titan.get(`${batch}/leased`), undefined)
}
