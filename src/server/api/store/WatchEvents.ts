/**
 * Watches as server-sent events (https://html.spec.whatwg.org/multipage/server-sent-events.html).
 *
 * ```
 * id: 9@TIMELINE                         the position after this event
 * data: {"revision":9,"changes":[…]}
 * ```
 *
 * A position is a revision with the id of its timeline, which is the cluster's history since it was
 * created, restored or recovered. An `EventSource` that loses its connection reconnects, and sends
 * the last position as `Last-Event-ID`.
 *
 * The event `compacted` ends a watch whose next changes no longer exist. Its position is
 * `compacted@REVISION`. The server refuses a request with that position, which makes the
 * `EventSource` stop. Otherwise the client would reconnect for ever, and get that event each time.
 */
import * as Schema from "effect/Schema"
import { Compacted } from "../../../layers/kv/client/StoreErrors.ts"
import { startAfter } from "../../../layers/kv/full-path/ResumePosition.ts"
import type { Change, WatchEvent } from "../../../layers/kv/full-path/WatchFrames.ts"
import { Revision } from "../../../layers/kv/model/Limits.ts"
import { text } from "../Parameters.ts"
import { Item } from "./Items.ts"
import { itemText, keyText } from "./SlicedJson.ts"

const compactedForm = /^compacted@(\d{1,16})$/

/** Returns the revision in a position of the form `compacted@REVISION`, or else `undefined`. */
export const compactedAt = (position: string): number | undefined => {
  const [, revision] = compactedForm.exec(position) ?? []
  return revision === undefined ? undefined : Number(revision)
}

export const lastEventId = Schema.optionalKey(
  text((value) =>
    value === "" || compactedForm.test(value) || startAfter(value) !== undefined
      ? undefined
      : "must be the id of an earlier event, or a revision"
  ).annotate({ description: "The id of the last event that the client received. Takes precedence over from." })
)

const { revision: _, ...changed } = Item.fields

export const Changes = Schema.Struct({
  revision: Revision,
  changes: Schema.Array(Schema.Struct({
    type: Schema.Literals(["put", "delete"]),
    ...changed,
    previous: Schema.optionalKey(Item)
  })),
  more: Schema.optionalKey(
    Schema.Boolean.annotate({
      description:
        "True if more changes of this revision follow in the next event. A watch that resumes before them repeats the revision."
    })
  )
})

const changeText = (change: Change): string => {
  const changed = change._tag === "Put"
    ? `"type":"put",${itemText(change.item, "revision")}`
    : `"type":"delete",${keyText(change.key)}`
  return `{${changed}${change.previous === undefined ? "" : `,"previous":{${itemText(change.previous)}}`}}`
}

/** Formats one server-sent event. `data` is JSON text. */
const frame = (data: string, id: string | undefined, event: string | undefined): string =>
  (event === undefined ? "" : `event: ${event}\n`)
  + (id === undefined ? "" : `id: ${id}\n`)
  + `data: ${data}\n\n`

/** Formats the events of one watch. */
export class Formatter {
  #clusterId: string | undefined

  #position(revision: number): string {
    return this.#clusterId === undefined ? String(revision) : `${revision}@${this.#clusterId}`
  }

  #progress(revision: number): string {
    return frame(JSON.stringify({ revision, changes: [] }), this.#position(revision), "progress")
  }

  format(event: WatchEvent): string {
    switch (event._tag) {
      case "Started":
        this.#clusterId = event.clusterId
        return this.#progress(event.revision)
      case "Progress":
        return this.#progress(event.revision)
      case "Changed": {
        const { changes, isLast, revision } = event
        const data = `{"revision":${revision},"changes":[${changes.map(changeText).join(",")}]`
        return frame(
          isLast ? `${data}}` : `${data},"more":true}`,
          isLast ? this.#position(revision) : undefined,
          undefined
        )
      }
      case "Compacted": {
        const error = new Compacted({ revision: event.revision })
        return frame(JSON.stringify({ ...error, message: error.message }), `compacted@${event.revision}`, "compacted")
      }
    }
  }
}
