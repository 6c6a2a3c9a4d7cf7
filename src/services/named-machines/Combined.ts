/**
 * Combines the key-value store with further state machines, the *named machines*. All of them share
 * one log and one snapshot. A named machine's command may contain a command for the store.
 *
 * The leader *opens* a machine by a log entry (`NamedRequests.ts`) once every member has the
 * machine (`services/node/own-entries/MachineOpenings.ts`). A server whose program lacks the
 * machine stops when it reaches that entry, or a snapshot with the machine. It can't skip what the
 * other servers apply.
 */
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import type { LogIndex } from "../../domain/Entry.ts"
import { SubscriptionFailed } from "../errors/RaftErrors.ts"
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
import { StorageError } from "../Storage.ts"
import * as NamedContent from "./NamedContent.ts"
import { NamedMachine, type Opened, openedBy } from "./NamedMachine.ts"
import { permitting } from "./NamedRights.ts"
import { earlyWorkOf, hashingOf } from "./NamedWork.ts"

type Machine = StateMachine["Service"]
type Parts = ReadonlyMap<string, NamedMachine> & { readonly wordsFor: WordsFor }

/** The reply to a command that opens a machine. */
const done = Reply.success(new Uint8Array())

/**
 * Returns the reason why this program can't apply the log once the entry at `index` has opened the
 * machine `name`, for example because the program lacks that machine. Returns `undefined` if it
 * can.
 */
const openingProblem = (
  parts: Parts,
  { level, name }: Pick<NamedContent.Head, "level" | "name">,
  index: LogIndex
): Pick<StorageError, "message" | "problem"> | undefined => {
  const part = parts.get(name)
  const advice = "Start this server with the program that the other servers run"
  const { builtIn, kind, name: known } = parts.wordsFor(name)
  if (part === undefined && builtIn !== undefined) {
    // Return only `message`, without the `problem` that the cases below have. When the log of a
    // restored cluster is replayed, an error with `problem` is reworded with other advice
    // (`ReplayErrors.ts`). This message needs no rewording, because its advice suits a replay too.
    const message =
      `the cluster has the ${kind} ${known} since entry ${index}, and this server does not have it. Start it with `
      + `${builtIn.setting}. A ${kind} can't be removed or renamed, because its ${builtIn.commands} are in the log`
    return { message }
  }
  if (part === undefined) {
    const problem = `the cluster has the state machine ${name} since entry ${index}, and this program does not have it`
    const message = `${problem}. ${advice}, whose option machines contains ${name}. `
      + "A machine can't be removed or renamed, because its commands are in the log"
    return { message, problem }
  }
  if (level <= part.supported) return undefined
  const problem =
    `the cluster uses feature level ${level} of the state machine ${name} since entry ${index}, and this program supports only level ${part.supported}`
  return { message: `${problem}. ${advice}`, problem }
}

const requireOpening = (parts: Parts, opening: Pick<NamedContent.Head, "level" | "name">, index: LogIndex): void => {
  const found = openingProblem(parts, opening, index)
  if (found !== undefined) throw new StorageError({ reason: "Unsupported", path: "state machine", ...found })
}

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
  if (open.length === 0) return content
  const contents = yield* Effect.forEach(open, ({ part }) => part.snapshot)
  return NamedContent.write(open.map(({ head }) => head), [content, ...contents])
})

const restore = <E>(store: Machine, parts: Parts, content: Stream.Stream<Uint8Array, E>): Effect.Effect<void, E> =>
  NamedContent.read(content, {
    begin: (machines) => {
      for (const machine of machines) requireOpening(parts, machine, machine.index)
    },
    store: store.restore,
    machine: (head, content) => parts.get(head.name)?.restore(head, content) ?? Effect.void
  })

/** Builds the interface through which the node opens and inspects the named machines. */
const describe = (parts: Parts, refusalOfStore: NamedMachines["refusalOf"]): NamedMachines => ({
  supported: Object.fromEntries([...parts].map(([name, { supported }]) => [name, supported])),
  neededFor: (command) => {
    if (!NamedRequests.isRequest(command)) return undefined
    const name = NamedRequests.nameIn(command)
    const part = parts.get(name)
    const level = part?.machine.levels?.neededFor(NamedRequests.requestIn(command)) ?? 0
    return { name, level, isReady: part?.isReadyFor(level) ?? false, isInForce: level <= (part?.opened?.level ?? -1) }
  },
  refusalOf: (command) => {
    if (!NamedRequests.isNamed(command)) return refusalOfStore(command)
    if (NamedRequests.isOpening(command)) return Reply.unreadable
    return NamedRequests.find(parts, command)?.refusalOf(NamedRequests.requestIn(command))
  },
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
  problemWith: (commands, trustedFrom = Infinity) => {
    const opened = new Map<string, Opened | undefined>([...parts].map(([name, part]) => [name, part.opened]))
    for (const { command, index } of commands) {
      if (NamedRequests.isOpening(command)) {
        const opening = NamedRequests.decodeOpening(command)
        requireOpening(parts, opening, index)
        parts.get(opening.name)?.requireSameOrder(opened.get(opening.name), opening)
        opened.set(opening.name, openedBy(opened.get(opening.name), opening, index))
      }
      const part = NamedRequests.find(parts, command)
      const present = part && opened.get(part.name)
      const problem = present && part?.problem(NamedRequests.requestIn(command), present, index > trustedFrom)
      if (problem !== undefined) return `the command of entry ${index} for the state machine ${part?.name} ${problem}`
    }
    return undefined
  },
  rehearse: (commands) =>
    Effect.map(Effect.forEach(parts.values(), (part) => part.rehearse(commands)), (found) => found.find(Boolean)),
  mayMisread: () => [...parts.values()].some((part) => part.mayMisread),
  statuses: () =>
    [...parts].flatMap(([name, { machine }]) => machine.status ? Object.assign({ name }, machine.status()) : [])
})

const noMachine = ({ wordsFor }: Parts, request: Uint8Array): string => {
  const { builtIn, kind, name } = wordsFor(NamedRequests.nameIn(request))
  const problem = `this server has no ${kind} ${JSON.stringify(name)}`
  return builtIn === undefined ? problem : `${problem}. Check the name, or start every server with ${builtIn.setting}`
}

/** Runs a machine's `whileLeading` task on the leader, once the machine is open. */
const whileLeading = ({ machine, name, ready }: NamedMachine, leader: Leader): ReadonlyArray<Effect.Effect<never>> => {
  const { whileLeading } = machine
  if (whileLeading === undefined) return []
  const propose = (command: Uint8Array) => leader.propose(NamedRequests.encode(name, command))
  return [Effect.andThen(ready.await, restarting(() => whileLeading({ ...leader, propose })))]
}

const named = (limit: Limit, machine: string): Limit => ({ ...limit, name: `${machine}-${limit.name}` })

const limitsOf = (store: Machine, parts: Parts): ReadonlyArray<Limit> => [
  ...store.limits?.() ?? [],
  ...[...parts.values()].flatMap(({ machine, name }) => (machine.limits?.() ?? []).map((limit) => named(limit, name)))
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
    find: (bytes) => NamedRequests.isNamed(bytes) ? NamedRequests.find(parts, bytes) : store,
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
  const parts: Parts = Object.assign(byName, { wordsFor })
  const machineFor = (bytes: Uint8Array): Machine | undefined =>
    NamedRequests.isNamed(bytes) ? NamedRequests.find(parts, bytes)?.machine : store
  return {
    ...store,
    apply: Eager.lazy((commands: ReadonlyArray<Committed>) =>
      commands.some(({ command }) => NamedRequests.isNamed(command))
        ? applyMixed(store, parts, commands)
        : Eager.of(store, "apply")(commands)
    ),
    query: PromptQueries.make((query, read) => {
      const machine = machineFor(query)
      if (machine === undefined) return Effect.succeed(Reply.tooNew({ message: noMachine(parts, query), servers: [] }))
      return PromptQueries.of(machine)(requestIn(query), read)
    }),
    snapshot: snapshotOf(store, parts),
    restore: (content) => restore(store, parts, content),
    renumber: (renumbering) =>
      Effect.andThen(
        store.renumber?.(renumbering) ?? Effect.void,
        Effect.forEach(parts.values(), (part) => part.renumber(renumbering), { discard: true })
      ),
    subscribe: (request, context) => {
      const machine = machineFor(request)
      if (machine === undefined) {
        const message = noMachine(parts, request)
        return Stream.fail(new SubscriptionFailed({ reason: "Refused", message, isMachineMissing: true }))
      }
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
    ...hashingOf(store, parts),
    nodeHooks: hooksOf(store, parts, all),
    limits: () => limitsOf(store, parts),
    roleFor: (kind: RequestKind, bytes) => {
      const machine = machineFor(bytes)
      return machine && namedRole(machine, kind, requestIn(bytes))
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
    return { [name]: parts.get(name)?.machine.inspect?.command(request) }
  },
  state: () => {
    const captured = store.state()
    const others = [...parts].flatMap(([name, { machine: { inspect } }]) =>
      inspect === undefined ? [] : [{ name, state: inspect.state() }]
    )
    if (others.length === 0) return captured
    const storeName = parts.has("store") ? "key-value store" : "store"
    return () => ({ [storeName]: captured(), ...Object.fromEntries(others.map(({ name, state }) => [name, state()])) })
  }
})

const refuse = (message: string): Stream.Stream<never, SubscriptionFailed> =>
  Stream.fail(new SubscriptionFailed({ reason: "Refused", message }))
