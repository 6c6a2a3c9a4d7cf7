/** State machines with a typical mistake each, and their corrected twins. */
import * as Schema from "effect/Schema"
import * as StateMachine from "../../../src/services/StateMachine.ts"
import * as Simulation from "../../../src/testing/Simulation.ts"

type Seeds = Pick<Simulation.CheckOptions, "firstSeed" | "seeds">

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
  { name: "random numbers in apply", seed: 1, property, check: luckyOrders },
  { name: "a mutation in apply", seed: 2, property, check: refunds }
]
