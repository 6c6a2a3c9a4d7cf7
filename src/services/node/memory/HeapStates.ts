/** Lists the states that a node has in its heap, and finds the one that a command changes. */
import type { NodeState } from "../../../domain/NodeState.ts"
import { hostedBy } from "../../machine/interface/HostedMachines.ts"
import type { Service } from "../../machine/interface/MachineService.ts"
import type { MemoryUser } from "../../machine/interface/MemoryUse.ts"
import type { Hosted } from "../../machine/interface/NodeHooks.ts"

export interface HeapState extends MemoryUser {
  /** For example `store` or `machine:orders`. */
  readonly name: string
  readonly shrinks: Service["shrinks"]
}

/** The state that a command changes, and the command's bytes without the machine's name. */
export interface Claim {
  readonly user: HeapState
  readonly command: Uint8Array
}

export interface HeapStates {
  readonly all: ReadonlyArray<HeapState>
  readonly claimOf: (bytes: Uint8Array) => Claim | undefined
  /** Returns true if the command is for a state in `all` other than the key-value store. */
  readonly isForMachine: (bytes: Uint8Array) => boolean
}

export const heapStatesOf = (machine: Service, state: () => NodeState): HeapStates => {
  const { all, find, requestIn, store } = hostedBy(machine)
  const states = new Map<Hosted | undefined, HeapState>()
  for (const one of all) {
    const user = one.memory(state)
    const name = one.name !== "" ? `machine:${one.name}` : user?.parts === undefined ? "machine" : "store"
    if (user !== undefined) states.set(one, { ...user, name, shrinks: one.machine.shrinks })
  }
  return {
    all: [...states.values()],
    isForMachine: (bytes) => {
      const user = states.get(find(bytes))
      return user !== undefined && user.parts === undefined
    },
    claimOf: (bytes) => {
      const to = find(bytes)
      const user = states.get(to)
      if (user !== undefined) return { user, command: requestIn(bytes) }
      // A machine that keeps its data in files, such as a database, has no state in the heap. But
      // its command may also write keys, and then counts against the store.
      const inStore = states.get(store)
      const command = inStore && to?.machine.storeCommandOf?.(requestIn(bytes))
      return inStore && command && { user: inStore, command }
    }
  }
}
