/** A small S3 server on loopback, with pages of two keys and answers that a test can replace. */
import * as Effect from "effect/Effect"
import { Buffer } from "node:buffer"
import { createHash } from "node:crypto"
import { once } from "node:events"
import { createServer, type IncomingHttpHeaders, type ServerResponse } from "node:http"
import type { AddressInfo } from "node:net"
import { buffer } from "node:stream/consumers"
import { crc32 } from "node:zlib"

export interface Received {
  readonly method: string
  readonly key: string
  readonly query: URLSearchParams
  readonly headers: IncomingHttpHeaders
  readonly body: Buffer
}

/** Answers a request in place of the server, or returns `false` to let the server answer. */
export type Fault = (response: ServerResponse, request: Received) => unknown

const escape = (text: string): string =>
  text.replaceAll("&", "&amp;").replaceAll("<", "&lt;").replaceAll("'", "&#39;").replaceAll("ë", "&#xEB;")

const element = (name: string, inner: string | number | boolean): string => `<${name}>${inner}</${name}>`

export const refusal = (status: number, code: string, more = "", headers = {}): Fault => (response) =>
  response.writeHead(status, headers).end(`<?xml version="1.0"?>\n${element("Error", element("Code", code) + more)}`)

export const etagOf = (bytes: Buffer): string => `"${crc32(bytes)}"`

const list = (objects: ReadonlyMap<string, Buffer>, query: URLSearchParams): string => {
  const prefix = query.get("prefix") ?? ""
  const after = query.get("continuation-token")?.slice("+/=&".length) ?? query.get("start-after") ?? ""
  const shorten = (key: string) =>
    query.get("delimiter") === "/" ? key.slice(0, key.indexOf("/", prefix.length) + 1 || undefined) : key
  const all = [...new Set([...objects.keys()].filter((key) => key.startsWith(prefix)).map(shorten))]
    .filter((key) => key > after).toSorted()
  const page = all.slice(0, 2).map((key) =>
    key.endsWith("/")
      ? element("CommonPrefixes", element("Prefix", escape(key)))
      : element("Contents", element("Key", escape(key)) + element("Size", objects.get(key)?.length ?? 0))
  )
  const next = all.length > 2 ? element("NextContinuationToken", escape(`+/=&${all[1]}`)) : ""
  const head = element("Prefix", escape(prefix)) + element("IsTruncated", next !== "") + next
  return `<ListBucketResult xmlns="urn:s3">${head}${page.join("\n")}</ListBucketResult>`
}

interface Stored {
  readonly objects: Map<string, Buffer>
  /** The parts of each unfinished upload, by their ETags. */
  readonly uploads: Map<string, Map<string, Buffer>>
}

const answer = ({ objects, uploads }: Stored, response: ServerResponse, request: Received): unknown => {
  const { body, headers, key, method, query } = request
  if (headers["x-amz-content-sha256"] !== createHash("sha256").update(body).digest("hex")) {
    return refusal(400, "XAmzContentSHA256Mismatch")(response, request)
  }
  if (query.get("list-type") === "2") return response.end(list(objects, query))
  if (query.has("uploads")) {
    uploads.set(`+${key}`, new Map())
    return response.end(element("InitiateMultipartUploadResult", element("UploadId", escape(`+${key}`))))
  }
  const id = query.get("uploadId")
  const parts = uploads.get(id ?? "")
  if (id !== null && parts === undefined) return refusal(404, "NoSuchUpload")(response, request)
  if (method === "PUT") {
    if (parts === undefined) objects.set(key, body)
    else parts.set(`${query.get("partNumber")} ${etagOf(body)}`, body)
    return response.writeHead(200, { etag: etagOf(body) }).end()
  }
  if (method === "POST") {
    const named = [...String(body).matchAll(/<PartNumber>(\d+)<\/PartNumber><ETag>(.*?)<\/ETag>/g)]
    objects.set(key, Buffer.concat(named.flatMap(([, number, etag]) => parts?.get(`${number} ${etag}`) ?? [])))
    uploads.delete(id ?? "")
    return response.end(`  \n${element("CompleteMultipartUploadResult", element("Key", escape(key)))}`)
  }
  if (method === "DELETE") {
    if (id === null) objects.delete(key)
    else uploads.delete(id)
    return response.writeHead(204).end()
  }
  const found = objects.get(key)
  if (found === undefined) return refusal(404, "NoSuchKey")(response, request)
  const etag = etagOf(found)
  if ((headers["if-match"] ?? etag) !== etag) return refusal(412, "PreconditionFailed")(response, request)
  const from = Number(/\d+/.exec(headers.range ?? "0"))
  const range = from === 0 ? {} : { "content-range": `bytes ${from}-${found.length - 1}/${found.length}` }
  return response.writeHead(from === 0 ? 200 : 206, { etag, "content-length": found.length - from, ...range })
    .end(found.subarray(from))
}

export const mockS3 = Effect.gen(function*() {
  const stored: Stored = { objects: new Map(), uploads: new Map() }
  const received: Array<Received> = []
  /** Each fault is used once, in order. */
  const faults: Array<Fault> = []
  const server = createServer((incoming, response) => {
    const { headers, method = "", url = "" } = incoming
    const { pathname, searchParams: query } = new URL(url, "http://127.0.0.1")
    buffer(incoming).then((body) => {
      const request = { method, key: decodeURIComponent(pathname).slice("/bucket/".length), query, headers, body }
      received.push(request)
      if (faults[0] === undefined || faults[0](response, request) === false) answer(stored, response, request)
      else faults.shift()
    }, () => response.destroy())
  })
  yield* Effect.acquireRelease(
    Effect.promise(() => once(server.listen(0, "127.0.0.1"), "listening")),
    () => Effect.sync(() => server.close().closeAllConnections())
  )
  const env = {
    AWS_ACCESS_KEY_ID: "the-key",
    AWS_SECRET_ACCESS_KEY: "the-secret",
    AWS_SESSION_TOKEN: "the-token",
    AWS_REGION: "eu-west-1",
    AWS_ENDPOINT_URL: `http://127.0.0.1:${(server.address() as AddressInfo).port}`
  }
  return { ...stored, received, faults, env, server }
})
