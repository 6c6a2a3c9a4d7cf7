/**
 * Checks the URL of a request before it is routed. The router is lenient: it cuts a path at `;`,
 * reads a broken percent escape as text and ignores unknown parameters. In a key-value store, a
 * request could then change another key than the client meant, or lose one of its conditions.
 */
import { deletionQuery, listQuery } from "./store/KeysApi.ts"

const keys = "/v1/kv/"
/**
 * The query parameters that the routes under `/v1/kv` accept even where they have no effect. The
 * deletion of a range is the exception (see `ofList`).
 */
const ofKeys = ["prefix", "limit", "after", "if-revision", "consistency", "min-index"]
const ofRanges = ["key", "prefix", "start", "end"].flatMap((name) => [name, `${name}Base64`])

/**
 * The allowed query parameters for a single key (`ofKey`) and for ranges (`ofList`), by method.
 * Accepting a parameter and then ignoring it can do harm: `DELETE /v1/kv/a?revision=7` would delete
 * the key at any revision, and `DELETE /v1/kv?prefix=a&limit=1` would delete all keys with this
 * prefix.
 */
const ofKey: Readonly<Record<string, ReadonlySet<string>>> = {
  GET: new Set([...ofKeys, "revision"]),
  PUT: new Set([...ofKeys, "lease"])
}
const ofList: Readonly<Record<string, ReadonlySet<string>>> = {
  GET: new Set([...ofKeys, ...Object.keys(listQuery.fields)]),
  DELETE: new Set(Object.keys(deletionQuery.fields))
}
const ofOthers: ReadonlySet<string> = new Set(ofKeys)

const parametersOfKeys = (method: string, path: string): ReadonlySet<string> =>
  (path.startsWith(keys) ? ofKey : ofList)[method === "HEAD" ? "GET" : method] ?? ofOthers

const ofChanges: ReadonlySet<string> = new Set(["dry-run"])
const none: ReadonlySet<string> = new Set()

/**
 * The allowed query parameters of paths where ignoring an unknown one would do harm. `?dryrun=true`
 * instead of `?dry-run=true` would make a change instead of previewing it. `?form=7` instead of
 * `?from=7` would start a watch that misses changes.
 *
 * A path in this table is also refused if it has percent escapes, except in the name of a
 * procedure. `/v1/snapshot` is here for that reason: it needs a higher role than other reads, and
 * another spelling would evade that check.
 */
const parameters: Readonly<Record<string, ReadonlySet<string>>> = {
  members: ofChanges,
  configuration: ofChanges,
  leadership: none,
  sessions: none,
  snapshot: new Set(["consistency"]),
  txn: none,
  sql: new Set(["consistency", "min-index"]),
  machines: new Set(["consistency", "min-index"]),
  watch: new Set([...ofRanges, "from", "previous", "only"]),
  leases: none,
  compaction: none,
  store: none
}

const ofLeaseList: ReadonlySet<string> = new Set(["keys"])

const checkedPath = new RegExp(`^/v1/(${Object.keys(parameters).join("|")})(?:[/;#]|$)`)

export type Checked =
  | { readonly _tag: "Valid"; readonly url: string }
  | { readonly _tag: "Invalid"; readonly problem: string }

const invalid = (problem: string): Checked => ({ _tag: "Invalid", problem })

/** Returns `undefined` if the text is not percent-encoded UTF-8. */
const decodeText = (text: string): string | undefined => {
  try {
    // Return the result even to callers that only validate. The bundler removes a call of
    // `decodeURIComponent` whose result is unused.
    return decodeURIComponent(text)
  } catch {
    return undefined
  }
}

const keyProblem = (encoded: string): string | undefined => {
  if (encoded.includes("/")) return "key: a '/' in a key must be percent-encoded, as %2F"
  return decodeText(encoded) === undefined ? "key: not percent-encoded UTF-8" : undefined
}

const names = (known: ReadonlySet<string>): string => [...known].join(", ")

const queryProblem = (query: string, known: ReadonlySet<string>): string | undefined => {
  const seen = new Set<string>()
  for (const part of query.split("&")) {
    if (part === "") continue
    const [name = ""] = part.split("=", 1)
    if (!known.has(name)) return `${name}: no such parameter${known.size === 0 ? "" : `; there are ${names(known)}`}`
    if (seen.has(name)) return `${name}: given twice`
    if (decodeText(part) === undefined) return `${name}: not percent-encoded UTF-8`
    seen.add(name)
  }
  return undefined
}

/**
 * Returns true if the path, once its escapes are decoded, belongs to a route that this module
 * checks. The router matches the decoded path, so the escapes would bypass those checks.
 */
const isDisguised = (path: string): boolean => {
  const decoded = decodeText(path) ?? path
  return /^\/v1\/kv(?:[/;#]|$)/.test(decoded) || checkedPath.test(decoded)
}

const checkOther = (url: string, method: string, path: string, query: string): Checked => {
  // A path is plain if it has no percent escapes, which no route or server id needs, and no `;`, at
  // which the router would cut it. The name of a procedure may be any text, so it may have escapes.
  const isPlain = /^[A-Za-z0-9._/-]*$/.test(path) || /^\/v1\/machines\/[\w.-]+\/[^/;#]+$/.test(path)
  if (!isPlain) {
    return isDisguised(path)
      ? invalid("path: must be written without percent-encoding")
      : { _tag: "Valid", url }
  }
  const [, name] = checkedPath.exec(path) ?? []
  if (name === undefined) return { _tag: "Valid", url }
  const listsLeases = path === "/v1/leases" && method !== "POST"
  const problem = queryProblem(query, listsLeases ? ofLeaseList : parameters[name] ?? none)
  return problem === undefined ? { _tag: "Valid", url } : invalid(problem)
}

/**
 * Checks the URL of a request, with path and query as they were sent, and returns the URL to route.
 * Under `/v1/kv`, `;` and `#` are escaped, so that the router doesn't cut the URL there. Other
 * valid URLs are returned unchanged.
 */
export const check = (url: string, method = "GET"): Checked => {
  const queryAt = url.indexOf("?")
  const path = queryAt === -1 ? url : url.slice(0, queryAt)
  const query = queryAt === -1 ? "" : url.slice(queryAt + 1)
  if (path !== "/v1/kv" && !path.startsWith(keys)) return checkOther(url, method, path, query)
  const problem = (path.startsWith(keys) ? keyProblem(path.slice(keys.length)) : undefined) ??
    queryProblem(query, parametersOfKeys(method, path))
  if (problem !== undefined) return invalid(problem)
  const routed = path.replaceAll(";", "%3B").replaceAll("#", "%23")
  return {
    _tag: "Valid",
    url: queryAt === -1 ? routed : `${routed}?${query.replaceAll(";", "%3B").replaceAll("#", "%23")}`
  }
}
