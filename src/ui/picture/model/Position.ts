/**
 * Stores the page's `Position`, which is the selected event and the filters, in the URL's hash,
 * such as `#event=397&hide=n2&key=users`.
 */
import type { Recording } from "../../../testing/picture/Recording.ts"
import type { Kind } from "./Filter.ts"
import { marks } from "./Words.ts"

export interface Position {
  readonly event: number
  /** The client's call whose details are shown instead of the event's. */
  readonly call: number | undefined
  /** The event whose causes are highlighted. */
  readonly explained: number | undefined
  readonly hiddenNodes: ReadonlySet<number>
  readonly hiddenKinds: ReadonlySet<Kind>
  readonly key: string
  readonly hasHeartbeats: boolean
  /** If true, the diagram shows only the event `explained` and its causes. */
  readonly isBrief: boolean
}

const kinds: ReadonlyArray<Kind> = ["Message", ...marks.map(([mark]) => mark)]

const integer = (text: string | null, end: number): number | undefined =>
  text !== null && /^\d+$/.test(text) && Number(text) < end ? Number(text) : undefined

/**
 * Parses the URL's hash, and ignores events, calls and servers that the recording doesn't have.
 * `start` supplies the defaults for `event` and `explained`.
 */
export const parsePosition = (hash: string, { calls, events, nodes }: Recording, start: Position): Position => {
  const query = new URLSearchParams(hash.replace(/^#/, ""))
  const hidden = new Set(query.get("hide")?.split(",") ?? [])
  const hiddenKinds = new Set(query.get("without")?.split(",") ?? [])
  const hiddenNodes = new Set([...nodes.keys()].filter((node) => hidden.has(nodes[node] ?? "")))
  const explained = query.get("why")
  return {
    event: integer(query.get("event"), events.length) ?? start.event,
    call: integer(query.get("call"), calls.length),
    explained: explained === "none" ? undefined : integer(explained, events.length) ?? start.explained,
    hiddenNodes: hiddenNodes.size === nodes.length ? new Set() : hiddenNodes,
    hiddenKinds: new Set(kinds.filter((kind) => hiddenKinds.has(kind))),
    key: query.get("key") ?? "",
    hasHeartbeats: query.has("heartbeats"),
    isBrief: query.has("brief")
  }
}

/** Returns the URL hash for a position. It leaves out the values that are defaults. */
export const formatPosition = (position: Position, { nodes }: Recording, start: Position): string => {
  const { call, event, explained, hasHeartbeats, hiddenKinds, hiddenNodes, isBrief, key } = position
  const query = new URLSearchParams({ event: String(event) })
  if (call !== undefined) query.set("call", String(call))
  if (explained !== start.explained) query.set("why", explained === undefined ? "none" : String(explained))
  if (hiddenNodes.size > 0) query.set("hide", [...hiddenNodes].map((node) => nodes[node] ?? "").join(","))
  if (hiddenKinds.size > 0) query.set("without", [...hiddenKinds].join(","))
  if (key !== "") query.set("key", key)
  if (hasHeartbeats) query.set("heartbeats", "1")
  if (isBrief) query.set("brief", "1")
  return `#${query}`
}
