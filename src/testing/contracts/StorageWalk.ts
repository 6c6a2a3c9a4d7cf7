/** Compares a storage with a model, through a seeded sequence of writes, snapshots and restarts. */
import * as Effect from "effect/Effect"
import type { HardState } from "../../domain/Command.ts"
import { type Configuration, ofVoters } from "../../domain/Configuration.ts"
import { type Entry, type EntryId, origin } from "../../domain/Entry.ts"
import type { Recovered, Storage } from "../../services/Storage.ts"
import { type Claim, claim } from "./Check.ts"
import * as Expect from "./Expect.ts"
import { idOf, readLatest, receive, save, sent } from "./SnapshotCalls.ts"
import { entriesOf, initial, plain, session, type StorageLayer, writeOf } from "./StorageCalls.ts"

interface Model {
  hardState: HardState
  prev: EntryId
  configuration: Configuration
  entries: ReadonlyArray<Entry>
  latest: { readonly last: EntryId; readonly text: string; readonly configuration: Configuration } | undefined
}

/** Returns a generator of integers below `bound`, which is deterministic for each seed. */
const draws = (seed: number) => {
  let state = seed
  return (bound: number): number => {
    state = (Math.imul(state, 1_664_525) + 1_013_904_223) >>> 0
    return Math.floor(state / 2 ** 32 * bound)
  }
}

const lastIndex = ({ entries, prev }: Model): number => prev.index + entries.length

const idAt = ({ entries, prev }: Model, index: number): EntryId => {
  const entry = entries[index - prev.index - 1]
  return entry === undefined ? prev : idOf(entry.term, index)
}

/** Performs one random step on the storage and the model, and returns its name. */
const walk = Effect.fnUntraced(function*(storage: Storage["Service"], model: Model, draw: (bound: number) => number) {
  const settled = Math.max(model.prev.index, model.latest?.last.index ?? 0)
  const configuration = ofVoters([`n${draw(9)}`, "n9"])
  const text = `${"state ".repeat(draw(30))}${draw(1000)}`
  const kind = ["append", "cut", "vote", "save", "save", "compact", "compact", "keep", "reset"][draw(9)] ?? ""
  const appended = (term: number, from: number) => entriesOf(term, from, from + draw(4), 8 + draw(900))
  if (kind === "append" || kind === "cut") {
    const from = kind === "cut" ? Math.min(settled + 1 + draw(6), lastIndex(model) + 1) : lastIndex(model) + 1
    const term = model.hardState.term + (kind === "cut" ? 1 : 0)
    const entries = appended(term, from)
    yield* storage.persist(writeOf(entries, kind === "cut" ? { term, votedFor: undefined } : undefined))
    if (kind === "cut") model.hardState = { term, votedFor: undefined }
    model.entries = [...model.entries.slice(0, from - 1 - model.prev.index), ...entries]
  } else if (kind === "vote") {
    model.hardState = { term: model.hardState.term + 1, votedFor: `n${draw(3)}` }
    yield* storage.persist(writeOf([], model.hardState))
  } else if (kind === "save") {
    const index = model.prev.index + 1 + draw(Math.max(1, model.entries.length))
    if (index > lastIndex(model)) return `${kind} nothing`
    const last = idAt(model, index)
    const saved = yield* save(storage, last, text, configuration)
    if (last.index >= (model.latest?.last.index ?? 0)) model.latest = { last, text, configuration }
    Expect.equal("the result of saveSnapshot", saved.last, model.latest?.last)
  } else if (kind === "compact") {
    const index = model.prev.index + draw(settled - model.prev.index + 1)
    const prev = idAt(model, index)
    yield* storage.compact({ prev, configuration })
    if (index === model.prev.index) return `${kind} nothing`
    Object.assign(model, { prev, configuration, entries: model.entries.slice(index - model.prev.index) })
  } else {
    const keepsLog = kind === "keep" && lastIndex(model) > settled
    const last = keepsLog ? idAt(model, settled + 1) : idOf(model.hardState.term + 1, settled + 1 + draw(9))
    const incoming = sent(last, text, configuration)
    const hardState = draw(2) === 0 || !keepsLog ? { term: model.hardState.term + 1, votedFor: undefined } : undefined
    const from = keepsLog ? lastIndex(model) + 1 : last.index + 1
    const entries = draw(2) === 0 ? [] : appended(hardState?.term ?? model.hardState.term, from)
    Expect.equal("the result of finish", yield* receive(storage, incoming, 50), undefined)
    yield* storage.persist(writeOf(entries, hardState, { snapshot: incoming.snapshot, keepsLog }))
    model.hardState = hardState ?? model.hardState
    model.latest = { last, text, configuration }
    if (!keepsLog) Object.assign(model, { prev: last, configuration, entries: [] })
    model.entries = [...model.entries, ...entries]
  }
  return kind
})

const compare = Effect.fnUntraced(function*(
  storage: Storage["Service"],
  recovered: Recovered,
  model: Model,
  what: string
) {
  Expect.equal(`${what}: the recovered hardState`, recovered.hardState, model.hardState)
  Expect.equal(`${what}: the recovered prev`, recovered.prev, model.prev)
  Expect.equal(`${what}: the recovered configuration`, recovered.configuration, model.configuration)
  Expect.equal(`${what}: the recovered entries`, plain(recovered.entries), plain(model.entries))
  Expect.equal(`${what}: the recovered damage`, recovered.damage, undefined)
  const latest = yield* readLatest(storage)
  Expect.equal(`${what}: the content of the latest snapshot`, latest?.text, model.latest?.text)
  Expect.equal(`${what}: the recovered snapshot.last`, recovered.snapshot.last, model.latest?.last ?? origin)
  Expect.equal(
    `${what}: the recovered snapshot.configuration`,
    recovered.snapshot.configuration,
    model.latest?.configuration ?? model.configuration
  )
})

export const walkOf = (seed: number): Claim<StorageLayer> =>
  claim(`the storage equals its model after every restart, with seed ${seed}`, function*(create) {
    const layer = yield* create
    const draw = draws(seed)
    const model: Model = {
      hardState: { term: 1, votedFor: undefined },
      prev: origin,
      configuration: initial,
      entries: [],
      latest: undefined
    }
    yield* session(layer, (storage) => storage.persist(writeOf([], model.hardState)))
    const taken: Array<string> = ["start"]
    for (let start = 0; start < 12; start++) {
      yield* session(
        layer,
        Effect.fnUntraced(function*(storage, recovered) {
          yield* compare(storage, recovered, model, `after ${taken.join(", ")}`)
          for (let i = draw(8); i > 0; i--) taken.push(yield* walk(storage, model, draw))
          taken.push("restart")
        })
      )
    }
  })
