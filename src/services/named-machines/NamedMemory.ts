/** Tells the node the states of the store and of the machines beside it. */
import * as NamedRequests from "../machine/encoding/NamedRequests.ts"
import type { Service } from "../machine/interface/Machine.ts"
import { type Claim, type MemoryUse, type MemoryUser, userOf } from "../machine/interface/MemoryUse.ts"
import type { NamedMachine } from "./NamedMachine.ts"

export const memoryOf = (store: Service, parts: ReadonlyMap<string, NamedMachine>): MemoryUse => {
  const inStore = store.nodeHooks?.stateInHeap && userOf(store, () => 0, () => false)
  const users = new Map<MemoryUser, string>(inStore && [[inStore, "store"]])
  for (const { memory, name } of parts.values()) if (memory !== undefined) users.set(memory, `machine:${name}`)
  const ofStore = (command: Uint8Array | undefined): Claim | undefined =>
    command && inStore && { user: inStore, command, shrinks: store.shrinks }
  return {
    users,
    withShrinks: new Set([...parts.values()].flatMap(({ machine, memory }) => (machine.shrinks && memory) ?? [])),
    claimOf: (command) => {
      if (!NamedRequests.isNamed(command)) return ofStore(command)
      if (NamedRequests.isOpening(command)) return undefined
      const { name, request } = NamedRequests.decode(command)
      const part = parts.get(name)
      return part?.memory === undefined
        ? ofStore(part?.machine.storeCommandOf?.(request))
        : { user: part.memory, command: request, shrinks: part.machine.shrinks }
    }
  }
}
