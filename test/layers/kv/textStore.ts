import type { Answer, Command, Query, Result } from "../../../src/layers/kv/fast-path/Commands.ts"
import { textMachine } from "../../../src/layers/kv/machine/Machine.ts"
import { LocalStore } from "../../../src/layers/kv/store/LocalStore.ts"
import type { Typed } from "../../../src/services/StateMachine.ts"

export const historyBytesMaxDefault = 64 << 20

/** Creates an empty store without a cluster. It takes the typed requests of the fast path. */
export const make = (): Typed<Command, Result, Query, Answer> => textMachine(new LocalStore(historyBytesMaxDefault))
