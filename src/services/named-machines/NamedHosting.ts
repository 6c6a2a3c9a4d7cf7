/** Lists the store and the machines beside it for the node, and routes their requests. */
import { constUndefined } from "effect/Function"
import * as NamedRequests from "../machine/encoding/NamedRequests.ts"
import { alone } from "../machine/interface/HostedMachines.ts"
import type { Service } from "../machine/interface/Machine.ts"
import type { Hosted, HostedMachines } from "../machine/interface/NodeHooks.ts"
import type { NamedMachine } from "./NamedMachine.ts"

const beside = (part: NamedMachine): Hosted => ({
  name: part.name,
  machine: part.machine,
  isOpen: () => part.opened !== undefined,
  isUndeclared: () => part.opened !== undefined && !part.isReadyFor(0),
  addressed: (request) => NamedRequests.encode(part.name, request),
  commandIn: (bytes) => NamedRequests.requestFor(part.name, bytes),
  memory: () => part.memory,
  report: () => part.report
})

export const hosting = (machine: Service, parts: ReadonlyMap<string, NamedMachine>): HostedMachines => {
  const store: Hosted = {
    ...alone(machine),
    commandIn: (bytes) => NamedRequests.isNamed(bytes) ? undefined : bytes,
    report: constUndefined
  }
  const named = new Map(Array.from(parts, ([name, part]) => [name, beside(part)]))
  return {
    all: [store, ...named.values()],
    store,
    find: (bytes) => NamedRequests.isNamed(bytes) ? NamedRequests.find(named, bytes) : store,
    requestIn: (bytes) => NamedRequests.isNamed(bytes) ? NamedRequests.requestIn(bytes) : bytes
  }
}
