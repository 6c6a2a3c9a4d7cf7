/** The key-value store as an earlier version of the program runs it. */
import * as Layer from "effect/Layer"
import { layer } from "../../src/features/KeyValueStore.ts"
import { queues } from "../../src/features/queue/server/QueueExtension.ts"
import * as Machine from "../../src/layers/kv/machine/Machine.ts"
import { LocalStore } from "../../src/layers/kv/store/LocalStore.ts"
import { StateMachine } from "../../src/services/StateMachine.ts"
import { historyBytesMaxDefault } from "../layers/kv/textStore.ts"

/** Programs of level 1 had neither timelines nor state machines beside the store. */
const makeEarlier = (supported: number): StateMachine["Service"] => {
  const { levels, timelines: _, ...earlier } = Machine.make(new LocalStore(historyBytesMaxDefault), queues, Infinity)
  return levels === undefined ? earlier : { ...earlier, levels: { ...levels, supported } }
}

/** The store of a program that supports feature level `level()` at its start. */
export const supporting = (level: () => number): Layer.Layer<StateMachine> =>
  Layer.fresh(Layer.suspend(() => {
    const supported = level()
    return supported > 1 ? layer : Layer.succeed(StateMachine, makeEarlier(supported))
  }))
