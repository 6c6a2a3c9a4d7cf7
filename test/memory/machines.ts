/** State machines that grow with every text, until a command empties them. */
import * as Schema from "effect/Schema"
import type { CommandContext } from "titan-raft/promise"
import * as SortedMap from "titan-raft/SortedMap"
import * as StateMachine from "titan-raft/StateMachine"

/** A batch of texts, or `null` to delete all. */
type Command = ReadonlyArray<string> | null

const shrinks = (command: Command): boolean => command === null

const Texts = Schema.Array(Schema.String)

export const typed = StateMachine.make({
  command: Schema.NullOr(Texts),
  result: Schema.Void,
  query: Schema.Void,
  answer: Schema.Int,
  state: Schema.Array(Texts),
  initial: [],
  apply: (batches, texts) => ({ state: texts === null ? [] : [...batches, texts], result: undefined }),
  respond: (batches) => batches.reduce((sum, { length }) => sum + length, 0),
  shrinks
})

/** A snapshot copies all of its small objects. */
export const structs = StateMachine.make({
  command: Schema.NullOr(Texts),
  result: Schema.Void,
  query: Schema.Void,
  answer: Schema.Int,
  state: Schema.Array(Schema.Array(Schema.Struct({ text: Schema.String, tags: Schema.Array(Schema.Int) }))),
  initial: [],
  apply: (batches, texts) => ({
    state: texts === null ? [] : [...batches, texts.map((text, i) => ({ text, tags: [i] }))],
    result: undefined
  }),
  respond: (batches) => batches.reduce((sum, { length }) => sum + length, 0),
  shrinks
})

/** Takes the number of new entries. A snapshot's copy is twice as large as its map. */
export const sorted = StateMachine.make({
  command: Schema.NullOr(Schema.Int),
  result: Schema.Void,
  query: Schema.Void,
  answer: Schema.Int,
  state: SortedMap.schema(Schema.Int, Schema.Int),
  initial: SortedMap.empty(),
  apply: (before, count) => {
    if (count === null) return { state: SortedMap.empty<number, number>(), result: undefined }
    let state = before
    for (let i = 0; i < count; i++) state = SortedMap.set(state, SortedMap.size(state), i)
    return { state, result: undefined }
  },
  respond: (state) => SortedMap.size(state),
  shrinks: (count) => count === null
})

interface Rows {
  batches: Array<ReadonlyArray<{ readonly text: string; readonly tags: ReadonlyArray<object> }>>
}

/** Its small objects take several times as much memory as its commands and its snapshot. */
export const plain = {
  initial: { batches: [] },
  apply: (state: Rows, texts: Command): void => {
    if (texts === null) state.batches = []
    else state.batches.push(texts.map((text, place) => ({ text, tags: [{ place }] })))
  },
  query: ({ batches }: Rows): number => batches.reduce((sum, { length }) => sum + length, 0),
  shrinks
}

const dayMs = 86_400_000

/** Its state stays small, because only its timers hold the texts. */
export const timers = {
  initial: { count: 0 },
  usesTime: true as const,
  apply: (state: { count: number }, texts: Command, at: CommandContext<Command>): void => {
    if (texts === null) {
      while (state.count > 0) at.cancelTimer(`timer ${--state.count}`)
    } else {
      for (const text of texts) at.setTimer(`timer ${state.count++}`, at.timeMs + dayMs, [text])
    }
  },
  query: ({ count }: { count: number }): number => count,
  shrinks
}

/** Returns a plain machine that keeps one item for each text. */
const keeping = (itemsOf: (texts: ReadonlyArray<string>) => ReadonlyArray<unknown>) => ({
  ...plain,
  apply: (state: Rows, texts: Command): void => {
    if (texts === null) state.batches = []
    else state.batches.push(itemsOf(texts) as never)
  }
})

/** V8 gives each of its objects room for all lower numbers. */
export const sparse = keeping((texts) => texts.map((_, i) => Object.assign({}, { [500 + i]: 1 })))

/** Each slice keeps its whole text alive, until a restart. */
export const slices = keeping((texts) => texts.map((text) => text.slice(0, 40)))

export const files = StateMachine.make({
  command: Schema.NullOr(Schema.Uint8Array),
  result: Schema.Void,
  query: Schema.Void,
  answer: Schema.Int,
  state: Schema.Array(Schema.Uint8Array),
  initial: [],
  apply: (all, file) => ({ state: file === null ? [] : [...all, file], result: undefined }),
  respond: (all) => all.length,
  shrinks: (file) => file === null
})

/** Its short command adds a hall with that many seats, which take eight bytes each. */
export const halls = StateMachine.make({
  command: Schema.Int,
  result: Schema.Void,
  query: Schema.Void,
  answer: Schema.Int,
  state: Schema.Array(Schema.Array(Schema.Int)),
  initial: [],
  apply: (all, seats) => ({ state: seats === 0 ? all : [...all, Array<number>(seats).fill(1)], result: undefined }),
  respond: (all) => all.length
})
