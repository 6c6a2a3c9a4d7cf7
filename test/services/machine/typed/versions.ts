/** Any number of versions of one machine. Each has its own rule, and its own names of fields. */
import * as Schema from "effect/Schema"
import * as StateMachine from "../../../../src/services/StateMachine.ts"

type Fields = Readonly<Record<string, number>>

export type Numbers = StateMachine.Machine<Fields, Fields, number, void, number, number>

/** The result depends on the order of all commands, and on the version that has applied each. */
export const rule = (version: number, total: number, add: number): number => (total * (version + 1) + add) % 1_000_003

export const convertTotal = (total: number): number => total + 1000

export const convertAdd = (add: number): number => add + 100

/** With `againMs`, a timer repeats the command once. */
export const commandOf = (version: number, add: number, againMs = 0): Fields => ({ [`add${version}`]: add, againMs })

export const commandSchemaOf = (version: number): Schema.Codec<Fields, unknown> =>
  Schema.Struct({ [`add${version}`]: Schema.Int, againMs: Schema.Int })

const stateOf = (version: number, total: number): Fields => ({ [`total${version}`]: total })

export const versionOf = (version: number, options: object = {}): Numbers =>
  StateMachine.make({
    version,
    command: commandSchemaOf(version),
    result: Schema.Int,
    query: Schema.Void,
    answer: Schema.Int,
    event: Schema.Int,
    state: Schema.Struct({ [`total${version}`]: Schema.Int }),
    initial: stateOf(version, version),
    usesTime: true,
    apply: (state, { [`add${version}`]: add = NaN, againMs = 0 }, { index, timeMs }) => {
      const total = rule(version, Number(state[`total${version}`]), add)
      const timers = againMs === 0 ? {} : { [index]: { atMs: timeMs + againMs, command: commandOf(version, add) } }
      return { state: stateOf(version, total), result: total, events: [total], timers }
    },
    respond: (state) => Number(state[`total${version}`]),
    ...options
  })

export const conversionsTo = (version: number) => ({
  state: (old: Fields) => stateOf(version, convertTotal(Number(old[`total${version - 1}`]))),
  command: (old: Fields) => commandOf(version, convertAdd(Number(old[`add${version - 1}`])), old["againMs"])
})

export const chainOf = (oldest: number, newest: number): Numbers =>
  oldest === newest
    ? versionOf(newest)
    : StateMachine.upgrade(chainOf(oldest, newest - 1), versionOf(newest), conversionsTo(newest))
