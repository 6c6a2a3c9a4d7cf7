/**
 * Parses the events of `GET /v1/watch`, and tracks the position from which the watch resumes after
 * a lost connection. The server may split the changes of one revision over several events. Only the
 * last of these events has an `id`.
 */
import { type Key, ofItem } from "../state/KeyNames.ts"
import type { ServerSentEvent } from "../state/Requests.ts"
import type { Change } from "./Listing.ts"

interface ChangeJson {
  readonly type: "put" | "delete"
  readonly key?: string
  readonly keyBase64?: string
  readonly version?: number
}

/** The position of a watch. */
export interface Position {
  /** The `id` of the last event that had one. Absent until the watch has started. */
  readonly id?: string
  /** Changes of a revision whose last event has not arrived yet. */
  readonly partial: ReadonlyArray<Change>
}

export const beginning: Position = { partial: [] }

/**
 * Returns the position for a new connection. It drops the changes of an incomplete revision,
 * because the new connection delivers them again.
 */
export const resumed = (position: Position): Position => ({ ...position, partial: [] })

export type Step =
  /** The watch delivers everything after `revision`. */
  | { readonly _tag: "Started"; readonly revision: number }
  | { readonly _tag: "Changed"; readonly changes: ReadonlyArray<Change> }
  /** The server no longer has the changes after the position, so the keys must be read again. */
  | { readonly _tag: "Compacted" }

const toChange = (revision: number) => (json: ChangeJson): Change => {
  const key: Key = ofItem(json)
  return { type: json.type, key, revision, version: json.version ?? 0 }
}

export const next = (position: Position, event: ServerSentEvent): readonly [Position, Step] => {
  if (event.event === "compacted") return [beginning, { _tag: "Compacted" }]
  const { changes, revision }: { readonly changes: ReadonlyArray<ChangeJson>; readonly revision: number } = JSON.parse(
    event.data
  )
  if (event.event === "progress" && position.id === undefined) {
    return [{ id: event.id ?? String(revision), partial: [] }, { _tag: "Started", revision }]
  }
  const all = [...position.partial, ...changes.map(toChange(revision))]
  return event.id === undefined
    ? [{ ...position, partial: all }, { _tag: "Changed", changes: [] }]
    : [{ id: event.id, partial: [] }, { _tag: "Changed", changes: all }]
}
