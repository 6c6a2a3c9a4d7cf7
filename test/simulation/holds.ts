/** A machine with timers and events, and its clients and subscribers. */
import * as Schema from "effect/Schema"
import * as StateMachine from "../../src/services/StateMachine.ts"
import * as MachinesWorkload from "../../src/testing/simulation/MachinesWorkload.ts"
import * as ReducerWorkload from "../../src/testing/simulation/ReducerWorkload.ts"
import type { Workload } from "../../src/testing/simulation/Workload.ts"

/** The state counts the holds that have expired. Each result is the time. */
export const Holds = StateMachine.make({
  command: Schema.TaggedUnion({
    Hold: { seat: Schema.String, forMs: Schema.Number },
    Buy: { seat: Schema.String },
    Expire: { seat: Schema.String }
  }),
  result: Schema.Int,
  query: Schema.Void,
  answer: Schema.Int,
  state: Schema.Int,
  event: Schema.String,
  usesTime: true,
  initial: 0,
  apply: (expired, command, { timeMs }) => {
    const { _tag, seat } = command
    const events = [`${_tag} ${seat}`]
    if (_tag === "Expire") {
      if (seat === "broken") throw new Error("this seat can't expire")
      return { state: expired + 1, result: timeMs, events }
    }
    if (_tag === "Buy") return { state: expired, result: timeMs, events, timers: { [seat]: null } }
    return {
      state: expired,
      result: timeMs,
      events,
      timers: { [seat]: { atMs: timeMs + command.forMs, command: { _tag: "Expire", seat } } }
    }
  },
  respond: (expired) => expired
})

const alone = ReducerWorkload.workloadOf(Holds, {
  command: (draws) => {
    const seat = `A${draws.below(30)}`
    return draws.happens(0.2)
      ? { _tag: "Buy", seat } as const
      : { _tag: "Hold", seat, forMs: draws.below(1500) } as const
  },
  query: () => undefined,
  subscribes: true
})

const named = MachinesWorkload.workloadOf({ holds: alone })

export const holds: Workload = { start: (options) => (options.draws.happens(0.5) ? alone : named).start(options) }
