/**
 * Judges the keys of all queues and flows at each revision. These rules hold during every fault.
 */
import type * as KeyValueClient from "../../../../../src/layers/kv/KeyValueClient.ts"
import { keyOverheadBytes } from "../../../../../src/layers/kv/store/PartSizes.ts"
import type { Stage } from "../../../../../src/testing/programs/Stage.ts"
import { team } from "./Shape.ts"

type Revisions = Iterable<KeyValueClient.Changes>

const decoder = new TextDecoder()

const ofTeam = new RegExp(`^_titan/(queues|flows)/${team}`)

/** The results of the oldest flow may use half of the quota beyond it. */
const reserve = 1.5

/** The keys of workers have so much room of their own. */
const workerBytesMax = 256 << 10

/** A move of a job always finds room, and makes its keys up to so much longer. */
const moveBytes = 64

/** A result or an error of up to 256 bytes always finds room. Longer ones have at least 400. */
const isShortEnd = (key: string, value: string): boolean =>
  /\/(results|failed|ended)\//.test(key) && !/[re]{257}/.test(value)

const accountOf = (key: string, value: string) =>
  /\/(workers|hosts)\/|\/receiver$/.test(key) ? "workers" : isShortEnd(key, value) ? "short ends" : "rest"

export const checkQuota = (stage: Stage, bytesMax: number, revisions: Revisions): void => {
  const keys = new Map<string, { readonly account: ReturnType<typeof accountOf>; readonly size: number }>()
  const bytes = { workers: 0, "short ends": 0, rest: 0 }
  for (const { changes, revision } of revisions) {
    for (const change of changes.filter(({ key }) => ofTeam.test(key))) {
      const { key } = change
      const before = keys.get(change.key)
      if (before !== undefined) bytes[before.account] -= before.size
      keys.delete(key)
      if (change.type !== "put") continue
      const account = accountOf(key, decoder.decode(change.value))
      const size = keyOverheadBytes + key.length + change.value.length
      keys.set(key, { account, size })
      bytes[account] += size
    }
    const beyond = bytes.rest - reserve * bytesMax
    const moved = () => [...keys.keys()].filter((key) => /\/(running|done)\//.test(key)).length
    if (bytes.workers <= workerBytesMax && (beyond <= 0 || beyond <= moveBytes * moved())) continue
    return stage.fail("a quota holds", `${JSON.stringify(bytes)} of ${bytesMax} bytes at revision ${revision}`)
  }
}

/** Returns the groups of a pattern in the keys that a revision has put, or has deleted. */
const matches = ({ changes }: KeyValueClient.Changes, isPut: boolean, pattern: RegExp) =>
  changes.flatMap((change) => {
    const groups = (change.type === "put") === isPut ? pattern.exec(change.key)?.groups : undefined
    if (groups === undefined) return []
    const { id = "", place = "" } = groups
    return [{ id, place, key: change.key, value: change.type === "put" ? decoder.decode(change.value) : "" }]
  })

const inState = (state: string): RegExp => new RegExp(`^_titan/queues/[^/]*/${state}/(?<place>[^/]*)/(?<id>.*)`)

const blocked = inState("blocked")
const waiting = inState("waiting")
const running = inState("running")

const element = /^_titan\/queues\/[^/]*\/jobs\/(?<id>.*)/

const pending = /^_titan\/flows\/[^/]*\/(?<id>[^/]*)\/pending\//

/** Checks that the command which completes a last child releases the parent, at its own place. */
export const checkReleases = (stage: Stage, revisions: Revisions): void => {
  /** The parent of each child that has not ended, and the place of each blocked job. */
  const parents = new Map<string, string>()
  const places = new Map<string, string>()
  for (const one of revisions) {
    const fail = (property: string, id: string) => stage.fail(property, `${id} at revision ${one.revision}`)
    for (const { id, value } of matches(one, true, pending)) parents.set(JSON.parse(value).id, id)
    for (const { id, place } of matches(one, true, blocked)) places.set(id, place)
    for (const { id, place } of matches(one, true, waiting)) {
      if (place !== (places.get(id) ?? place)) fail("a parent keeps its place", id)
    }
    for (const { id } of matches(one, false, blocked)) places.delete(id)
    const ended = new Set(matches(one, false, running).map(({ id }) => id))
    for (const { id } of matches(one, false, element)) {
      const parent = parents.get(id)
      // The leader follows the removal of a child later.
      if (parent === undefined || !ended.has(id)) continue
      parents.delete(id)
      const isLast = ![...parents.values()].includes(parent)
      if (isLast && places.has(parent)) fail("the end of its last child releases a parent", parent)
    }
  }
}
