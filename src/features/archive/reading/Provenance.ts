/**
 * Describes which cluster wrote a *history* (one cluster's folder in an archive), so that an
 * operator can choose among several. No restore depends on these facts.
 */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Stream from "effect/Stream"
import { basename } from "node:path"
import { members } from "../../../domain/Configuration.ts"
import * as RestoredId from "../../../layers/wire/RestoredId.ts"
import type { Head } from "../../../layers/wire/SnapshotFormat.ts"
import type { Archive } from "../Archive.ts"
import * as ObjectNames from "../formats/ObjectNames.ts"
import * as OriginObject from "../formats/OriginObject.ts"
import * as ArchivedSnapshot from "./ArchivedSnapshot.ts"
import * as Forks from "./Forks.ts"

/** A field is `undefined` if it isn't recorded, or if its object can't be read. */
export interface Provenance {
  readonly clusterId: string | undefined
  /** `ID=URL` of each member, as of the latest snapshot. */
  readonly servers: ReadonlyArray<string> | undefined
  readonly restoredAt: string | undefined
  readonly restoredFrom: { readonly history: string; readonly revision: number } | undefined
  /**
   * The cluster's original history, if this one is a fork. A cluster begins a fork if it can't
   * continue that history, for example because a copy of the cluster writes to it.
   */
  readonly forkedFrom: string | undefined
}

const latestHead = Effect.fnUntraced(function*(archive: Archive["Service"], history: string) {
  const base = yield* Stream.runLast(ObjectNames.bases(archive, history))
  return Option.isNone(base) ? undefined : (yield* ArchivedSnapshot.open(archive, base.value)).head
})

const serversOf = ({ configuration }: Head): ReadonlyArray<string> =>
  members(configuration).map((id) => configuration.addresses.has(id) ? `${id}=${configuration.addresses.get(id)}` : id)

export const read = Effect.fnUntraced(function*(
  archive: Archive["Service"],
  history: string
): Effect.fn.Return<Provenance> {
  const head = yield* Effect.orElseSucceed(latestHead(archive, history), () => undefined)
  const first = ObjectNames.forkedFrom(history) ?? history
  const origin = yield* Effect.orElseSucceed(OriginObject.get(archive, first), () => undefined)
  const clusterId = head?.clusterId ?? origin?.clusterId
  return {
    clusterId,
    servers: head && serversOf(head),
    restoredAt: RestoredId.timeIn(clusterId ?? ""),
    restoredFrom: origin && { history: origin.history, revision: origin.revision },
    forkedFrom: ObjectNames.forkedFrom(history || basename(Forks.parse(archive.location).location))
  }
})

export const describe = ({ clusterId, forkedFrom, restoredAt, restoredFrom, servers }: Provenance): string => {
  if (clusterId === undefined) return "unknown, because its latest snapshot is missing or unreadable"
  return [
    restoredAt === undefined ? `cluster ${clusterId}` : `restored at ${restoredAt}`,
    restoredFrom === undefined ? "" : ` from revision ${restoredFrom.revision} of ${restoredFrom.history}`,
    forkedFrom === undefined ? "" : `, forked from ${forkedFrom}`,
    servers === undefined ? "" : `, on ${servers.join(" ")}`
  ].join("")
}
