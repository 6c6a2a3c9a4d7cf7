/** State machines with a typical mistake each, and their corrected twins. */
import * as Schema from "effect/Schema"
import * as StateMachine from "../../../src/services/StateMachine.ts"
import * as Simulation from "../../../src/testing/Simulation.ts"

type Seeds = Pick<Simulation.CheckOptions, "firstSeed" | "seeds">

/** Only the day is stored, so servers agree unless one replays its log tomorrow. */
const dailyVisits = (isRight: boolean, options: Seeds) => {
  const visits = {
    initial: {} as Record<string, number>,
    usesTime: isRight,
    apply(days: Record<string, number>, count: number, at: { readonly index: number; readonly timeMs?: number }) {
      const day = (isRight ? new Date(at.timeMs ?? 0) : new Date()).toISOString().slice(0, 10)
      days[day] = (days[day] ?? 0) + count
    }
  }
  return Simulation.check(visits, { command: (draws) => draws.between(1, 9), query: () => null }, options)
}

/** One order in ten thousand is free. */
const luckyOrders = (isRight: boolean, options: Seeds) => {
  const Revenue = StateMachine.reducer({
    command: Schema.Struct({ cents: Schema.Int, luck: Schema.Finite }),
    state: Schema.Int,
    initial: 0,
    apply: (total, { cents, luck }) => (isRight ? luck : Math.random()) < 0.0001 ? total : total + cents
  })
  return Simulation.check(Revenue, {
    command: (draws) => ({ cents: draws.between(1, 500), luck: draws.unit() }),
    query: () => undefined
  }, options)
}

/** A seldom command changes an inner object, behind a copy of the outer one. */
const refunds = (isRight: boolean, options: Seeds) => {
  const Accounts = StateMachine.reducer({
    command: Schema.Struct({ name: Schema.String, isRefund: Schema.Boolean }),
    state: Schema.Record(Schema.String, Schema.Struct({ paid: Schema.Int })),
    initial: {},
    apply: (accounts, { isRefund, name }) => {
      const account = accounts[name] ?? { paid: 0 }
      if (!isRefund) return { ...accounts, [name]: { paid: account.paid + 1 } }
      return { ...accounts, [name]: Object.assign(isRight ? { ...account } : account, { paid: 0 }) }
    }
  })
  return Simulation.check(Accounts, {
    command: (draws) => ({ name: draws.pick(["a", "b", "c"]), isRefund: draws.happens(0.02) }),
    query: () => undefined
  }, options)
}

const property = /are pure/

export const mistakes = [
  { name: "a clock in apply", seed: 1, property, check: dailyVisits },
  { name: "random numbers in apply", seed: 1, property, check: luckyOrders },
  { name: "a mutation in apply", seed: 2, property, check: refunds }
]
