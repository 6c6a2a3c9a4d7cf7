/**
 * A server's store at feature level 1, and the commands of the coordination store in short forms.
 */
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import { Buffer } from "node:buffer"
import * as Protocol from "../../../../src/features/KeyValueProtocol.ts"
import * as Store from "../../../../src/features/KeyValueStore.ts"
import type { CommandWithJobs } from "../../../../src/features/queue/model/JobCodecs.ts"
import { queues } from "../../../../src/features/queue/server/QueueExtension.ts"
import type {
  BasicCommand,
  StoreAnswer,
  StoreQuery,
  StoreResult
} from "../../../../src/layers/kv/full-path/Messages.ts"
import type { Compare, Keys, Operation } from "../../../../src/layers/kv/full-path/Operations.ts"
import * as Machine from "../../../../src/layers/kv/machine/Machine.ts"
import { LocalStore } from "../../../../src/layers/kv/store/LocalStore.ts"
import { CurrentRead } from "../../../../src/services/machine/interface/Requests.ts"
import { StateMachine } from "../../../../src/services/StateMachine.ts"

/** The store of a cluster whose servers all support the newer operations. */
export const layer: Layer.Layer<StateMachine> = Layer.fresh(
  Layer.effect(
    StateMachine,
    Effect.tap(StateMachine, ({ levels }) => Effect.sync(() => levels?.onLevel?.(1, 0)))
  ).pipe(Layer.provide(Store.layer))
)

export const bytes = (text: string): Uint8Array => new TextEncoder().encode(text)

export const one = (key: string): Keys => ({ from: bytes(key) })
export const range = (from: string, to: string): Keys => ({ from: bytes(from), to: bytes(to) })
export const all: Keys = range("", "")

type Fields<T extends Operation["_tag"]> = Partial<Extract<Operation, { readonly _tag: T }>>

export const get = (keys: Keys, more: Fields<"Get"> = {}): Operation => ({ _tag: "Get", keys, ...more })
export const put = (key: string, value: string, more: Fields<"Put"> = {}): Operation => ({
  _tag: "Put",
  key: bytes(key),
  value: bytes(value),
  ...more
})
export const remove = (keys: Keys, more: Fields<"Delete"> = {}): Operation => ({ _tag: "Delete", keys, ...more })
export const txn = (
  compare: ReadonlyArray<Compare>,
  yes: ReadonlyArray<Operation>,
  no: ReadonlyArray<Operation> = []
): Operation => ({ _tag: "Txn", compare, then: yes, else: no })
export const write = (operation: Operation): BasicCommand => ({ _tag: "Write", operation })

export interface Options {
  readonly level?: number
  readonly storeBytesMax?: number
  readonly historyBytesMax?: number
}

/** Creates the store of one server, whose commands get the indices 1, 2, 3, … */
export const make = ({ historyBytesMax = 64 << 20, level = 1, storeBytesMax = Infinity }: Options = {}) => {
  const local = new LocalStore(historyBytesMax)
  const machine = Machine.make(local, queues, storeBytesMax)
  machine.levels?.onLevel?.(level, 0)
  let index = 0
  const target = {
    propose: (command: Uint8Array) =>
      Effect.map(machine.apply([{ index: ++index, term: 1, command }]), ([result]) => result ?? new Uint8Array()),
    read: machine.query
  }
  const store = Protocol.store.on(target)
  return {
    local,
    machine,
    /** Takes commands and queries as bytes. */
    target,
    /** The typed protocol of Titan 0.1.0. */
    old: Protocol.wire.on(target),
    execute: (command: CommandWithJobs): Effect.Effect<StoreResult> => Effect.orDie(store.propose(command)),
    ask: (query: StoreQuery): Effect.Effect<StoreAnswer> => Effect.orDie(store.read(query)),
    /** Asks as a leader that a majority has confirmed. */
    askConfirmed: (query: StoreQuery): Effect.Effect<StoreAnswer> =>
      Effect.provideService(Effect.orDie(store.read(query)), CurrentRead, { arrivedMs: 0, isConfirmed: true }),
    run: (operation: Operation): Effect.Effect<StoreResult> => Effect.orDie(store.propose(write(operation))),
    read: (operation: Operation): Effect.Effect<StoreAnswer> => Effect.orDie(store.read({ _tag: "Run", operation })),
    skipTo: (next: number) => void (index = next - 1)
  }
}

/** Returns the keys and values of a successful get, as text. */
export const itemsOf = (answer: StoreAnswer | StoreResult): ReadonlyArray<string> => {
  if (answer._tag !== "Done" || answer.result._tag !== "Got") throw new Error(`no items: ${JSON.stringify(answer)}`)
  return answer.result.items.map(({ key, value }) => `${Buffer.from(key)}=${Buffer.from(value)}`)
}
