/** Causes and observes transfers of snapshots between processes that log in JSON. */
import * as Effect from "effect/Effect"
import * as LocalCluster from "./LocalCluster.ts"

const post = (url: string, body: unknown): Effect.Effect<string, LocalCluster.NotReady> =>
  Effect.tryPromise({
    try: async (signal) => {
      const headers = { "content-type": "application/json" }
      const response = await fetch(url, { method: "POST", headers, body: JSON.stringify(body), signal })
      const text = await response.text()
      if (!response.ok) throw new Error(text)
      return text
    },
    catch: (cause) => new LocalCluster.NotReady({ message: `${url}: ${String(cause)}` })
  })

export const takeSnapshot = ({ url }: LocalCluster.LocalNode): Effect.Effect<unknown, LocalCluster.NotReady> =>
  post(`${url}/v1/snapshot`, undefined)

/** Returns the rows from the server's own file, once it has all committed writes. */
export const read = (
  { url }: Pick<LocalCluster.LocalNode, "url">,
  database: string,
  sql: string
): Effect.Effect<unknown, LocalCluster.NotReady> =>
  Effect.map(post(`${url}/v1/sql/${database}?consistency=follower`, { sql }), (text) => JSON.parse(text).rows)

/** Fails unless a follower has acknowledged so many bytes of a running transfer. */
export const hasSent = (
  { url }: LocalCluster.LocalNode,
  bytes: number
): Effect.Effect<unknown, LocalCluster.NotReady> =>
  Effect.filterOrFail(
    LocalCluster.status(url),
    ({ sending }) => sending.some(({ offset }) => offset >= bytes),
    ({ sending }) => new LocalCluster.NotReady({ message: `${url} sends ${JSON.stringify(sending)}` })
  )

/** Returns the size of each transfer that a follower has begun to receive, in bytes. */
export const begunBy = (node: LocalCluster.LocalNode): ReadonlyArray<number> =>
  Array.from(node.output().matchAll(/"receives a snapshot".*"bytes":(\d+)/g), ([, bytes]) => Number(bytes))
