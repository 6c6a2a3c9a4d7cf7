/**
 * Combines the key-value store with further state machines, the *named machines*. All of them share
 * one log and one snapshot. A named machine's command may contain a command for the store.
 *
 * The leader *opens* a machine by a log entry (`NamedRequests.ts`) once every member has the
 * machine (`services/node/own-entries/MachineOpenings.ts`). A server whose program lacks the
 * machine stops when it reaches that entry, or a snapshot with the machine. It can't skip what the
 * other servers apply. So a machine leaves a program only after an operator has dropped it
 * (`DroppedMachines.ts`), and the server has a snapshot from after the drop.
 */
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import type { Renumbering } from "../../domain/Numbering.ts"
import { firstLevel } from "../../support/Features.ts"
import { SubscriptionFailed } from "../errors/RaftErrors.ts"
import * as DropEntries from "../machine/encoding/DropEntries.ts"
import * as NamedRequests from "../machine/encoding/NamedRequests.ts"
import * as Reply from "../machine/encoding/Reply.ts"
import type { DiskUse } from "../machine/interface/DiskUse.ts"
import type { Inspection, Leader, Levels, NamedMachines } from "../machine/interface/Extensions.ts"
import { alone } from "../machine/interface/HostedMachines.ts"
import { plainWords, type WordsFor } from "../machine/interface/MachineNames.ts"
import type { StateMachine } from "../machine/interface/MachineService.ts"
import type { Hosted, HostedMachines, NodeHooks } from "../machine/interface/NodeHooks.ts"
import * as PromptQueries from "../machine/interface/PromptQueries.ts"
import type { ApplyToStore, Committed, RequestKind } from "../machine/interface/Requests.ts"
import { namedRole } from "../machine/interface/RequiredRoles.ts"
import { restarting } from "../node/cluster/Leadership.ts"
import * as Eager from "../scheduling/Eager.ts"
import type { Limit } from "../status/Limit.ts"
import { DroppedMachines } from "./DroppedMachines.ts"
import * as NamedContent from "./NamedContent.ts"
import { NamedMachine } from "./NamedMachine.ts"
import { permitting } from "./NamedRights.ts"
import { earlyWorkOf, hashingOf } from "./NamedWork.ts"
import { type Parts, problemWith, requireOpening } from "./OpeningChecks.ts"

type Machine = StateMachine["Service"]

/** The reply to a command that opens a machine. */
const done = Reply.success(new Uint8Array())

/** The commands of one machine, and their positions in the batch. */
interface Share {
  readonly commands: Array<Committed>
  readonly positions: Array<number>
}

/**
 * Splits a batch of commands into one *share* for each machine, and collects the results in order.
 */
class Shares {
  readonly results: Array<Uint8Array>
  /**
   * The name of the machine whose commands in this batch carry store commands inside them. Its
   * share is applied last, so that the carried commands follow the store's own, as they do in the
   * log.
   */
  joined: string | undefined
  readonly #all = new Map<string | undefined, Share>()

  constructor(count: number) {
    this.results = Array<Uint8Array>(count).fill(Reply.unreadable)
  }

  add(name: string | undefined, committed: Committed, position: number): void {
    const share = this.#all.get(name)
    if (share === undefined) return void this.#all.set(name, { commands: [committed], positions: [position] })
    share.commands.push(committed)
    share.positions.push(position)
  }

  /**
   * Applies each machine's share in one call. The order between machines doesn't matter, except for
   * `joined`. This method may begin applying before the returned effect runs (`Eager.ts`).
   */
  apply(store: Machine, parts: Parts): Effect.Effect<void> {
    const { joined, results } = this
    const ordered = [...this.#all].toSorted(([a], [b]) => Number(a === joined) - Number(b === joined))
    const toStore: ApplyToStore = (one) => Effect.map(store.apply([one]), ([reply = Reply.unreadable]) => reply)
    this.#all.clear()
    this.joined = undefined
    return Eager.forEach(ordered.values(), ([name, { commands, positions }]) => {
      const applied = name === undefined ? store.apply(commands) : parts.get(name)?.apply(commands, toStore)
      return applied === undefined ? Effect.void : Effect.map(applied, (replies) => {
        for (let i = 0; i < replies.length; i++) results[positions[i] ?? 0] = replies[i] as Uint8Array
      })
    })
  }
}

const applyMixed = Effect.fnUntraced(function*(store: Machine, parts: Parts, commands: ReadonlyArray<Committed>) {
  const shares = new Shares(commands.length)
  for (let position = 0; position < commands.length; position++) {
    const committed = commands[position] as Committed
    const { command, index, isPart, term } = committed
    if (!NamedRequests.isNamed(command)) {
      if (shares.joined !== undefined) yield* shares.apply(store, parts)
      shares.add(undefined, committed, position)
    } else if (NamedRequests.isOpening(command)) {
      yield* shares.apply(store, parts)
      const opening = NamedRequests.decodeOpening(command)
      requireOpening(parts, opening, index)
      parts.get(opening.name)?.open(opening, index)
      shares.results[position] = done
    } else {
      const name = NamedRequests.nameIn(command)
      if (name === DropEntries.address) {
        yield* shares.apply(store, parts)
        shares.results[position] = parts.dropped.apply(DropEntries.machineIn(command) ?? "", index)
        continue
      }
      const request = NamedRequests.requestIn(command)
      if (parts.get(name)?.machine.storeCommandOf?.(request) !== undefined) {
        if (shares.joined !== undefined && shares.joined !== name) yield* shares.apply(store, parts)
        shares.joined = name
      }
      shares.add(name, isPart ? { index, term, command: request, isPart } : { index, term, command: request }, position)
    }
  }
  yield* shares.apply(store, parts)
  return shares.results
})

const snapshotOf = Effect.fnUntraced(function*(store: Machine, parts: Parts) {
  const content = yield* store.snapshot
  const open = [...parts.values()].flatMap((part) => {
    const { head } = part
    return head === undefined ? [] : [{ head, part }]
  })
  const dropped = parts.dropped.all
  if (open.length + dropped.length === 0) return content
  const contents = yield* Effect.forEach(open, ({ part }) => part.snapshot)
  return NamedContent.write(open.map(({ head }) => head), [content, ...contents], dropped)
})

const restore = <E>(store: Machine, parts: Parts, content: Stream.Stream<Uint8Array, E>): Effect.Effect<void, E> =>
  NamedContent.read(content, {
    begin: (machines, dropped) => {
      for (const machine of machines) requireOpening(parts, machine, machine.index)
      for (const machine of dropped) parts.dropped.add(machine)
    },
    store: store.restore,
    machine: (head, content) => parts.get(head.name)?.restore(head, content) ?? Effect.void
  })

/** Returns the machine that takes a request. A dropped machine takes none. */
const partFor = (parts: Parts, bytes: Uint8Array): NamedMachine | undefined => {
  const part = NamedRequests.find(parts, bytes)
  return part?.isDropped === true ? undefined : part
}

/** Builds the interface through which the node opens and inspects the named machines. */
const describe = (parts: Parts, refusalOfStore: NamedMachines["refusalOf"]): NamedMachines => ({
  supported: Object.fromEntries([...parts].map(([name, { supported }]) => [name, supported])),
  neededFor: (command) => {
    if (!NamedRequests.isRequest(command)) return undefined
    const name = NamedRequests.nameIn(command)
    if (name === DropEntries.address) {
      const problem = parts.dropped.findObstacle(DropEntries.machineIn(command) ?? "")
      return { name, level: 0, isReady: problem === undefined, problem }
    }
    const part = parts.get(name)
    if (part?.opened === undefined && parts.dropped.has(name)) {
      return { name, level: 0, isReady: false, problem: parts.dropped.findProblem(name) }
    }
    const level = part?.machine.levels?.neededFor(NamedRequests.requestIn(command)) ?? 0
    return { name, level, isReady: part?.isReadyFor(level) ?? false, isInForce: level <= (part?.opened?.level ?? -1) }
  },
  refusalOf: (command) => {
    if (!NamedRequests.isNamed(command)) return refusalOfStore(command)
    if (NamedRequests.isOpening(command)) return Reply.unreadable
    return partFor(parts, command)?.refusalOf(NamedRequests.requestIn(command))
  },
  voided: (command) => parts.dropped.voided(command),
  opening: (members, demanded) => {
    for (const [name, part] of parts) {
      const opening = part.due(
        () => members().map((supported) => NamedRequests.levelIn(supported, name)),
        demanded?.get(name)
      )
      if (opening !== undefined) return NamedRequests.encodeOpening(opening)
    }
    return undefined
  },
  problemWith: (commands, trustedFrom) => problemWith(parts, commands, trustedFrom),
  rehearse: (commands) =>
    Effect.map(Effect.forEach(parts.values(), (part) => part.rehearse(commands)), (found) => found.find(Boolean)),
  mayMisread: () => [...parts.values()].some((part) => part.mayMisread),
  statuses: () =>
    [...parts].flatMap(([name, { isDropped, machine }]) =>
      machine.status && !isDropped ? Object.assign({ name }, machine.status()) : []
    )
})

const noMachine = ({ wordsFor }: Parts, request: Uint8Array): string => {
  const { builtIn, kind, name } = wordsFor(NamedRequests.nameIn(request))
  const problem = `this server has no ${kind} ${JSON.stringify(name)}`
  return builtIn === undefined ? problem : `${problem}. Check the name, or start every server with ${builtIn.setting}`
}

const refusalOfQuery = (parts: Parts, query: Uint8Array): Uint8Array => {
  const problem = parts.dropped.findProblem(NamedRequests.nameIn(query))
  return problem === undefined
    ? Reply.tooNew({ message: noMachine(parts, query), servers: [] })
    : Reply.unreadableBecause(problem)
}

const refusalOfSubscription = (parts: Parts, request: Uint8Array): Stream.Stream<never, SubscriptionFailed> => {
  const problem = parts.dropped.findProblem(NamedRequests.nameIn(request))
  if (problem !== undefined) return refuse(problem)
  const message = noMachine(parts, request)
  return Stream.fail(new SubscriptionFailed({ reason: "Refused", message, isMachineMissing: true }))
}

const renumber = Effect.fnUntraced(function*(store: Machine, parts: Parts, renumbering: Renumbering) {
  yield* store.renumber?.(renumbering) ?? Effect.void
  yield* Effect.forEach(parts.values(), (part) => part.renumber(renumbering), { discard: true })
  parts.dropped.renumber(renumbering)
})

/** Runs a machine's `whileLeading` task on the leader, while the machine is open. */
const whileLeading = (
  { drop, machine, name, ready }: NamedMachine,
  leader: Leader
): ReadonlyArray<Effect.Effect<void>> => {
  const { whileLeading } = machine
  if (whileLeading === undefined) return []
  const propose = (command: Uint8Array) => leader.propose(NamedRequests.encode(name, command))
  const task = restarting(() => whileLeading({ ...leader, propose }))
  return [Effect.andThen(ready.await, Effect.raceFirst(task, drop.applied))]
}

const named = (limit: Limit, machine: string): Limit => ({ ...limit, name: `${machine}-${limit.name}` })

const limitsOf = (store: Machine, parts: Parts): ReadonlyArray<Limit> => [
  ...store.limits?.() ?? [],
  ...[...parts.values()].filter((part) => !part.isDropped).flatMap(({ machine, name }) =>
    (machine.limits?.() ?? []).map((limit) => named(limit, name))
  )
]

/**
 * Returns the command that the store will apply: `command` itself, or the store command that a
 * named machine's command contains. Returns `undefined` if there is none.
 */
const storeCommandIn = (parts: Parts, command: Uint8Array): Uint8Array | undefined =>
  NamedRequests.isNamed(command)
    ? NamedRequests.find(parts, command)?.machine.storeCommandOf?.(NamedRequests.requestIn(command))
    : command

/**
 * Wraps the store's feature level hooks, so that the named machines also learn when the store's
 * level rises.
 */
const tellingAll = (levels: Levels, parts: Parts): Levels => ({
  ...levels,
  neededFor: (command) => {
    if (DropEntries.machineIn(command) !== undefined) return firstLevel.machineDrops
    const part = storeCommandIn(parts, command)
    return Math.max(levels.neededFor(command), part === undefined || part === command ? 0 : levels.neededFor(part))
  },
  onLevel: (level, index) => {
    levels.onLevel?.(level, index)
    for (const { machine } of parts.values()) {
      machine.onStoreLevel?.(level)
      machine.nodeHooks?.onTitanLevel?.(level, index)
    }
  }
})

/** Combines the hooks of the machines that keep their state in their own files. */
const filesOf = (all: ReadonlyArray<Machine>): Pick<Machine, "reopen" | "onSnapshotFailed" | "halted"> => ({
  reopen: (isInLog) =>
    Effect.map(
      Effect.all(all.flatMap(({ reopen }) => reopen === undefined ? [] : [reopen(isInLog)])),
      (indices) => Math.max(0, ...indices)
    ),
  onSnapshotFailed: Effect.all(all.flatMap(({ onSnapshotFailed }) => onSnapshotFailed ?? []), { discard: true }),
  halted: Effect.raceAllFirst([Effect.never, ...all.flatMap(({ halted }) => halted ?? [])])
})

/** Applies the store's quotas also to store commands that a named machine's command contains. */
const reserving = (reserve: NodeHooks["reserveRoom"], parts: Parts): NodeHooks =>
  reserve === undefined ? {} : {
    reserveRoom: (command) => {
      const ofStore = storeCommandIn(parts, command)
      return ofStore === undefined ? undefined : reserve(ofStore)
    }
  }

/**
 * Combines the disk use of all machines. `demandOf` asks only the store how much disk space a
 * command needs. For a named machine's command, it asks about the store command inside it, if there
 * is one.
 */
const diskUseOf = (store: Machine, parts: Parts, all: ReadonlyArray<Machine>): DiskUse => ({
  users: all.flatMap(({ nodeHooks }) => nodeHooks?.disk?.users ?? []),
  demandOf: (command) => {
    const ofStore = storeCommandIn(parts, command)
    return (ofStore && store.nodeHooks?.disk?.demandOf(ofStore)) ?? "None"
  }
})

const requestIn = (bytes: Uint8Array): Uint8Array =>
  NamedRequests.isNamed(bytes) ? NamedRequests.requestIn(bytes) : bytes

/**
 * Returns true if a command's own machine is too full for it. If the command contains a store
 * command, it also returns true if the store is too full for that one.
 */
const isFullFor = (store: Machine, machine: Machine | undefined, command: Uint8Array): boolean => {
  if (machine === undefined) return false
  const request = requestIn(command)
  const part = machine.storeCommandOf?.(request)
  return machine.isFullFor?.(request) === true || (part !== undefined && store.isFullFor?.(part) === true)
}

const hosting = (machine: Machine, parts: Parts): HostedMachines => {
  const store: Hosted = { ...alone(machine), commandIn: (bytes) => NamedRequests.isNamed(bytes) ? undefined : bytes }
  return {
    all: [store, ...parts.values()],
    store,
    find: (bytes) => NamedRequests.isNamed(bytes) ? partFor(parts, bytes) : store,
    requestIn
  }
}

const hooksOf = (store: Machine, parts: Parts, all: ReadonlyArray<Machine>): NodeHooks => ({
  ...store.nodeHooks,
  ...earlyWorkOf(parts),
  ...reserving(store.nodeHooks?.reserveRoom, parts),
  hasFixedRules: all.every(({ nodeHooks }) => nodeHooks?.hasFixedRules === true),
  disk: diskUseOf(store, parts, all),
  hosted: hosting(store, parts),
  permit: permitting(store, parts)
})

/**
 * Returns the store together with `machines`, as the state machine of a node. `refusalOfStore`
 * returns the reply to a command for the store that the leader must keep out of the log.
 */
export const combine = (
  store: Machine,
  machines: Readonly<Record<string, Machine>>,
  wordsFor: WordsFor = plainWords,
  refusalOfStore: NamedMachines["refusalOf"] = () => undefined
): Machine => {
  // Sort by name, so that snapshots of the same state have the same bytes on all servers.
  const sorted = Object.entries(machines).toSorted(([a], [b]) => a < b ? -1 : 1)
  const byName = new Map(sorted.map(([name, machine]) => [name, new NamedMachine(name, machine)]))
  const all = [store, ...[...byName.values()].map(({ machine }) => machine)]
  const parts: Parts = Object.assign(byName, { wordsFor, dropped: new DroppedMachines(byName, wordsFor) })
  const machineFor = (bytes: Uint8Array): Machine | undefined =>
    NamedRequests.isNamed(bytes) ? partFor(parts, bytes)?.machine : store
  return {
    ...store,
    apply: Eager.lazy((commands: ReadonlyArray<Committed>) =>
      commands.some(({ command }) => NamedRequests.isNamed(command))
        ? applyMixed(store, parts, commands)
        : Eager.of(store, "apply")(commands)
    ),
    query: PromptQueries.make((query, read) => {
      const machine = machineFor(query)
      if (machine === undefined) return Effect.succeed(refusalOfQuery(parts, query))
      return PromptQueries.of(machine)(requestIn(query), read)
    }),
    snapshot: snapshotOf(store, parts),
    restore: (content) => restore(store, parts, content),
    renumber: (renumbering) => renumber(store, parts, renumbering),
    subscribe: (request, context) => {
      const machine = machineFor(request)
      if (machine === undefined) return refusalOfSubscription(parts, request)
      const timelineStart = (): number => store.timelines?.beganAt?.(context.clusterId) ?? 0
      return machine.subscribe?.(requestIn(request), { ...context, query: machine.query, timelineStart })
        ?? refuse("this state machine has no subscriptions")
    },
    whileLeading: (leader) =>
      Effect.all(
        [
          store.whileLeading?.(leader) ?? Effect.never,
          ...[...parts.values()].flatMap((part) => whileLeading(part, leader))
        ],
        { concurrency: "unbounded", discard: true }
      ).pipe(Effect.andThen(Effect.never)),
    isFullFor: (command) => isFullFor(store, machineFor(command), command),
    patienceMs: () => all.reduce((most, machine) => Math.max(most, machine.patienceMs?.() ?? 0), 0),
    ...filesOf(all),
    ...hashingOf(store, parts, parts.dropped),
    nodeHooks: hooksOf(store, parts, all),
    limits: () => limitsOf(store, parts),
    roleFor: (kind: RequestKind, bytes) => {
      const machine = machineFor(bytes)
      if (machine !== undefined) return namedRole(machine, kind, requestIn(bytes))
      return DropEntries.machineIn(bytes) === undefined ? undefined : "admin"
    },
    audit: (report, _, cluster) => {
      for (const machine of all) machine.audit?.(report, undefined, cluster)
    },
    ...(store.inspect === undefined ? {} : { inspect: inspectAll(store.inspect, parts) }),
    ...(store.levels === undefined ? {} : { levels: tellingAll(store.levels, parts) }),
    machines: { ...describe(parts, refusalOfStore), wordsFor }
  }
}

/** Shows the state of the store, with those of the other machines under their names. */
const inspectAll = (store: Inspection, parts: Parts): Inspection => ({
  command: (bytes) => {
    if (!NamedRequests.isNamed(bytes)) return store.command(bytes)
    if (NamedRequests.isOpening(bytes)) return { open: NamedRequests.decodeOpening(bytes).name }
    const { name, request } = NamedRequests.decode(bytes)
    if (name === DropEntries.address) return { drop: DropEntries.machineIn(bytes) }
    return { [name]: parts.get(name)?.machine.inspect?.command(request) }
  },
  state: () => {
    const captured = store.state()
    const others = [...parts].flatMap(([name, { isDropped, machine: { inspect } }]) =>
      inspect === undefined || isDropped ? [] : [{ name, state: inspect.state() }]
    )
    if (others.length === 0) return captured
    const storeName = parts.has("store") ? "key-value store" : "store"
    return () => ({ [storeName]: captured(), ...Object.fromEntries(others.map(({ name, state }) => [name, state()])) })
  }
})

const refuse = (message: string): Stream.Stream<never, SubscriptionFailed> =>
  Stream.fail(new SubscriptionFailed({ reason: "Refused", message }))
