/**
 * Records what a watch of the coordination store delivers, and compares it with the right changes:
 * every one must arrive once, and in order.
 */
import { Buffer } from "node:buffer"
import type * as Watch from "../../src/layers/kv/client/Watch.ts"
import type { Change, Item } from "./coordinationModel.ts"

const itemText = (item: Item | undefined): string =>
  item === undefined
    ? "nothing"
    : `${Buffer.from(item.value)} (version ${item.version}, since ${item.createRevision}, lease ${item.lease})`

const byRevision = (a: Change, b: Change): number =>
  a.revision - b.revision || (a.key < b.key ? -1 : a.key > b.key ? 1 : 0)

const property = "a watch delivers every change once and in order"

export class Watched {
  readonly prefix: string
  readonly hasPrevious: boolean
  readonly #changes: Array<Change> = []
  /** The number of changes that had arrived when each connection began. */
  readonly #connections: Array<number> = []
  /** The revision after which the watch began. */
  #from: number | undefined
  /** The last revision whose changes have all arrived. */
  #reached = 0

  constructor(prefix: string, hasPrevious: boolean) {
    this.prefix = prefix
    this.hasPrevious = hasPrevious
  }

  onConnect(): void {
    this.#connections.push(this.#changes.length)
  }

  receive({ changes, position, revision }: Watch.Changes): void {
    // Positions have the form `REVISION@CLUSTER`.
    this.#reached = Number(position.split("@")[0])
    this.#from ??= this.#reached
    for (const change of changes) {
      const current = change.type === "put" ? change : undefined
      this.#changes.push({ revision, key: change.key, current, previous: change.previous })
    }
  }

  get reached(): number {
    return this.#reached
  }

  get changes(): ReadonlyArray<Change> {
    return this.#changes
  }

  /** True if changes arrived both before and after this watch connected again. */
  get isResumed(): boolean {
    return this.#connections.some((count) => count > 0 && count < this.#changes.length)
  }

  #text({ current, key, previous, revision }: Change): string {
    const before = this.hasPrevious ? `${itemText(previous)} -> ` : ""
    return `${revision} ${key}: ${before}${itemText(current)}`
  }

  /** `all`: the right changes of the whole store. */
  problems(all: ReadonlyArray<Change>): ReadonlyArray<string> {
    const from = this.#from
    if (from === undefined) return []
    const range = `${property}: after ${from} up to ${this.#reached}`
    const revisions = this.#changes.map(({ revision }) => revision)
    const isInOrder = revisions.every((revision, i) => revision >= (revisions[i - 1] ?? 0))
    const isDue = ({ key, revision }: Change): boolean =>
      revision > from && revision <= this.#reached && key.startsWith(this.prefix)
    const due = all.filter(isDue).map((change) => this.#text(change))
    const seen = this.#changes.filter(({ revision }) => revision <= this.#reached).toSorted(byRevision)
      .map((change) => this.#text(change))
    const at = due.concat("the end").findIndex((text, i) => text !== (seen[i] ?? "the end"))
    return [
      ...(isInOrder ? [] : [`${range}, the revisions come as ${revisions.join(", ")}`]),
      ...(at === -1
        ? []
        : [`${range}, it should deliver "${due[at] ?? "the end"}", and delivers "${seen[at] ?? "the end"}"`])
    ]
  }
}
