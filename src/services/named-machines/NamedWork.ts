/** Connects the machines that use time, or run commands before the log, to their node. */
import * as Effect from "effect/Effect"
import * as NamedRequests from "../machine/encoding/NamedRequests.ts"
import type { MachineClock } from "../machine/encoding/TimeEntries.ts"
import { type EarlyWork, type NodeAccess, together } from "../machine/interface/EarlyWork.ts"
import type { StateMachine } from "../machine/interface/Machine.ts"
import type { NodeHooks } from "../machine/interface/NodeHooks.ts"
import type { StateHashing } from "../machine/interface/StateHashing.ts"
import type { Versioned } from "../machine/interface/UpgradeTargets.ts"
import type { UnfitState } from "../status/UnfitState.ts"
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
    if (entry === undefined || !NamedRequests.isNamed(entry.command)) return undefined
    const named = NamedRequests.decode(entry.command)
    return named.name === name ? { term: entry.term, command: named.request } : undefined
  }
})

const addressing = (name: string): Pick<MachineClock, "addressed" | "commandIn"> => ({
  addressed: (command) => NamedRequests.encode(name, command),
  commandIn: (bytes) => {
    if (!NamedRequests.isNamed(bytes) || NamedRequests.isOpening(bytes)) return undefined
    return NamedRequests.nameIn(bytes) === name ? NamedRequests.requestIn(bytes) : undefined
  }
})

const clockFor = (name: string, clock: MachineClock): MachineClock => ({ ...clock, ...addressing(name) })

const versionedOf = (part: NamedMachine): ReadonlyArray<Versioned> => {
  const { machine, name } = part
  const versions = machine.nodeHooks?.versions
  if (versions === undefined) return []
  const isOpen = (): boolean => part.opened !== undefined
  return [{ name, versions, isOpen, isUndeclared: () => isOpen() && !part.isReadyFor(0), ...addressing(name) }]
}

const clocksOf = (machines: ReadonlyMap<string, { readonly machine: Machine }>): ReadonlyArray<MachineClock> =>
  [...machines].flatMap(([name, { machine }]) =>
    (machine.nodeHooks?.clocks ?? []).map((clock) => clockFor(name, clock))
  )

const earlyWorkOf = (machines: ReadonlyMap<string, NamedMachine>): NodeHooks => {
  const all = [...machines.values()].map(({ machine }) => machine.nodeHooks ?? {})
  if (all.every(({ early }) => early === undefined)) return {}
  const find = (command: Uint8Array): readonly [EarlyWork | undefined, NamedRequests.Request] => {
    const named = NamedRequests.decode(command)
    return [machines.get(named.name)?.machine.nodeHooks?.early, named]
  }
  return {
    early: {
      levelFor: (command) => {
        if (!NamedRequests.isNamed(command) || NamedRequests.isOpening(command)) return undefined
        const work = machines.get(NamedRequests.nameIn(command))?.machine.nodeHooks?.early
        return work?.levelFor(NamedRequests.requestIn(command))
      },
      voided: (command) => {
        const [work, { name, request }] = find(command)
        return NamedRequests.encode(name, work?.voided(request) ?? request)
      },
      tooNew: (command, reply) => {
        const [work, { request }] = find(command)
        return work?.tooNew?.(request, reply) ?? reply
      },
      sizesOf: (command) => {
        const [work, { request }] = find(command)
        return work?.sizesOf?.(request)
      },
      isContinuation: (command) => {
        const [work, { request }] = find(command)
        return work?.isContinuation?.(request) === true
      },
      run: (given) => {
        const [work, { name, request }] = find(given.command)
        const append: typeof given.append = (entry, onEnd) => given.append(NamedRequests.encode(name, entry), onEnd)
        work?.run({ ...given, command: request, append })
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

/** A machine is compared once it is open, because only then do all servers have the same start. */
export const hashingOf = (
  { stateHashing }: Machine,
  parts: ReadonlyMap<string, NamedMachine>
): Pick<Machine, "stateHashing"> => {
  const others = (): ReadonlyMap<string, StateHashing> =>
    new Map(
      [...parts].flatMap(([name, { machine, opened }]) =>
        opened === undefined || machine.stateHashing === undefined ? [] : [[name, machine.stateHashing] as const]
      )
    )
  return stateHashing === undefined ? {} : { stateHashing: { ...stateHashing, others } }
}

const unfitStatesOf = (parts: ReadonlyMap<string, NamedMachine>): ReadonlyArray<UnfitState> =>
  [...parts].flatMap(([name, { machine }]) =>
    (machine.nodeHooks?.unfitStates?.() ?? []).map(({ isStorable, problem }) => ({
      machine: name,
      problem,
      isStorable
    }))
  )

/** Returns the hooks that only concern the machines beside the store. */
export const hooksBeside = (parts: ReadonlyMap<string, NamedMachine>): NodeHooks => ({
  ...earlyWorkOf(parts),
  beside: new Map(Array.from(parts, ([name, { machine }]) => [name, machine])),
  clocks: clocksOf(parts),
  versionedMachines: [...parts.values()].flatMap(versionedOf),
  ownMachines: () => [...parts.values()].flatMap(({ report }) => report ?? []),
  unfitStates: () => unfitStatesOf(parts)
})
