/**
 * Judges the keys of a queue at each revision. Unlike what workers observe, these rules hold during
 * every fault.
 */
import type * as KeyValueClient from "../../../../../src/layers/kv/KeyValueClient.ts"
import type { Stage } from "../../../../../src/testing/programs/Stage.ts"
import type { Conditions, Ledger } from "./Ledger.ts"
import { queueName } from "./Version.ts"

export const root = `_titan/queues/${queueName}/`

/** The keys that say in which state a job is. */
const states = ["waiting/", "groups/waiting/", "delayed/", "running/", "failed/", "blocked/"]

const decoder = new TextDecoder()

const idOf = (key: string): string => key.slice(key.lastIndexOf("/") + 1)

/** Returns the group in the value of a running job. */
const groupOf = (ticket: string): string | undefined => JSON.parse(ticket)[5]?.group?.name

class Replay {
  readonly #stage: Stage
  readonly #ledger: Ledger
  readonly #conditions: Conditions
  /** The name of each stored job, and its keys of states, by its id. */
  readonly #names = new Map<string, string>()
  readonly #places = new Map<string, Set<string>>()
  /** The group of each key of a running job. */
  readonly #groups = new Map<string, string | undefined>()
  /** The number of times that each job was stored. */
  readonly additions = new Map<string, number>()
  #isPaused = false
  #revision = 0

  constructor(stage: Stage, ledger: Ledger, conditions: Conditions) {
    this.#stage = stage
    this.#ledger = ledger
    this.#conditions = conditions
  }

  #fail(property: string, detail: string): void {
    this.#stage.fail(property, `${detail} at revision ${this.#revision}`)
  }

  apply({ changes, revision }: KeyValueClient.Changes): void {
    this.#revision = revision
    const ids = new Set<string>()
    for (const change of changes) {
      const key = change.key.slice(root.length)
      const value = change.type === "put" ? decoder.decode(change.value) : undefined
      this.#stage.note(`revision ${revision}: ${key} ${value === undefined ? "is deleted" : `= ${value.slice(0, 90)}`}`)
      if (key === "paused") this.#isPaused = value !== undefined
      if (key.startsWith("jobs/")) this.#changeJob(idOf(key), value)
      else if (states.some((state) => key.startsWith(state))) this.#changePlace(key, value)
      else continue
      ids.add(idOf(key))
    }
    for (const id of ids) {
      const places = [...this.#places.get(id) ?? []]
      if (places.length === (this.#names.has(id) ? 1 : 0)) continue
      this.#fail(
        "a job has exactly one state",
        `${this.#names.get(id) ?? `the deleted ${id}`} has [${places.join(", ")}]`
      )
    }
    for (const group of new Set(this.#groups.values())) {
      const running = [...this.#groups].filter(([, one]) => one === group).map(([key]) => key)
      if (group === undefined || running.length <= this.#conditions.groupLimit) continue
      this.#fail("a group keeps its limit", running.join(", "))
    }
  }

  #changeJob(id: string, value: string | undefined): void {
    const before = this.#names.get(id)
    const name: string = before ?? JSON.parse(value ?? "")
    const job = this.#ledger.jobs.get(name)
    if (value === undefined) {
      this.#names.delete(id)
      const done = job?.attempts.filter(({ result }) => result === "done").length ?? 0
      // The leader removes a flow whose last part does not arrive.
      if (job?.isInFlow === true && job.addedMs === Infinity) return
      if (done >= (this.additions.get(name) ?? 1) || job?.change === "remove") return
      return this.#fail("a job is completed only when it is done", name)
    }
    this.#names.set(id, name)
    if (before !== undefined) return
    const additions = (this.additions.get(name) ?? 0) + 1
    this.additions.set(name, additions)
    if (additions > (job?.change === "retry" ? 2 : 1)) this.#fail("a job is added once", name)
  }

  #changePlace(key: string, value: string | undefined): void {
    const places = this.#places.get(idOf(key)) ?? new Set()
    this.#places.set(idOf(key), places)
    if (value === undefined) {
      this.#groups.delete(key)
      return void places.delete(key)
    }
    if (key.startsWith("running/") && !places.has(key)) {
      this.#groups.set(key, groupOf(value))
      if (this.#isPaused) this.#fail("a paused queue gives no job", key)
    }
    places.add(key)
  }
}

/** Judges all revisions of a queue. Returns the names of the jobs that it ever had. */
export const checkHistory = (
  stage: Stage,
  ledger: Ledger,
  conditions: Conditions,
  revisions: Iterable<KeyValueClient.Changes>
): ReadonlySet<string> => {
  const replay = new Replay(stage, ledger, conditions)
  for (const revision of revisions) if (stage.violation === undefined) replay.apply(revision)
  return new Set(replay.additions.keys())
}
