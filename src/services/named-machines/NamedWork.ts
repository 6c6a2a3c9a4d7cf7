/**
 * Merges two kinds of hooks of the *named machines*, the state machines that share a log with the
 * key-value store. One kind is the work that the leader does for a command before appending it,
 * such as running a SQL write (`EarlyWork.ts`). The other computes the hashes by which servers
 * compare their states.
 */
import * as Effect from "effect/Effect"
import * as NamedRequests from "../machine/encoding/NamedRequests.ts"
import { type EarlyWork, type NodeAccess, together } from "../machine/interface/EarlyWork.ts"
import type { StateMachine } from "../machine/interface/MachineService.ts"
import type { NodeHooks } from "../machine/interface/NodeHooks.ts"
import type { StateHashing } from "../machine/interface/StateHashing.ts"
import type { DroppedMachines } from "./DroppedMachines.ts"
import * as NamedContent from "./NamedContent.ts"
import type { NamedMachine } from "./NamedMachine.ts"

type Machine = StateMachine["Service"]

const accessFor = (name: string, node: NodeAccess): NodeAccess => ({
  ...node,
  append: (entry) => node.append(NamedRequests.encode(name, entry)),
  readSnapshot: (read) =>
    node.readSnapshot((whole) =>
      NamedContent.read(whole, {
        begin: () => {},
        store: () => Effect.void,
        machine: (head, content) => head.name === name ? read(content) : Effect.void
      })
    ),
  commandAt: (index) => {
    const entry = node.commandAt(index)
    const command = entry && NamedRequests.requestFor(name, entry.command)
    return entry && command && { term: entry.term, command }
  }
})

export const earlyWorkOf = (machines: ReadonlyMap<string, NamedMachine>): NodeHooks => {
  const all = [...machines.values()].map(({ machine }) => machine.nodeHooks ?? {})
  if (all.every(({ early }) => early === undefined)) return {}
  const workFor = (command: Uint8Array): EarlyWork | undefined =>
    NamedRequests.find(machines, command)?.machine.nodeHooks?.early
  return {
    early: {
      isEarly: (command) => workFor(command)?.isEarly(NamedRequests.requestIn(command)) === true,
      voided: (command) => {
        const { name, request } = NamedRequests.decode(command)
        return NamedRequests.encode(name, workFor(command)?.voided(request) ?? request)
      },
      sizesOf: (command) => workFor(command)?.sizesOf?.(NamedRequests.requestIn(command)),
      isContinuation: (command) => workFor(command)?.isContinuation?.(NamedRequests.requestIn(command)) === true,
      run: (given) => {
        const { name, request } = NamedRequests.decode(given.command)
        const append: typeof given.append = (entry, onEnd) => given.append(NamedRequests.encode(name, entry), onEnd)
        machines.get(name)?.machine.nodeHooks?.early?.run({ ...given, command: request, append })
      },
      beforeTransfer: () => together(all.map(({ early }) => early?.beforeTransfer())),
      drain: () => together(all.map(({ early }) => early?.drain())),
      resume: (afterMs) => {
        for (const { early } of all) early?.resume(afterMs)
      }
    },
    attach: (node) => {
      for (const [name, { machine }] of machines) machine.nodeHooks?.attach?.(accessFor(name, node))
    },
    canSnapshot: Effect.all(all.flatMap(({ canSnapshot }) => canSnapshot ?? []), { discard: true })
  }
}

/**
 * Adds the hashes of the named machines to the store's. A machine is included only once a log entry
 * has opened it, because only then do all servers start from the same state.
 */
export const hashingOf = (
  { stateHashing }: Machine,
  parts: ReadonlyMap<string, NamedMachine>,
  dropped: DroppedMachines
): Pick<Machine, "stateHashing"> => {
  const others = (): ReadonlyMap<string, StateHashing> =>
    new Map([
      ...dropped.hashes,
      ...[...parts].flatMap(([name, { machine, opened }]) =>
        opened === undefined || machine.stateHashing === undefined ? [] : [[name, machine.stateHashing] as const]
      )
    ])
  return stateHashing === undefined ? {} : { stateHashing: { ...stateHashing, others } }
}
