/**
 * An in-memory network that can inject faults, for tests and simulations of clusters.
 *
 * All random numbers are drawn from the seed, in the order of the sends. Each send draws the same
 * number of random values, whatever happens to the message, so cutting a link does not change the
 * events on the other links. All times come from the `Clock` of the sending fiber.
 *
 * From its send to its delivery, a message is in one list, which is ordered by due time and then by
 * the order of the sends. One fiber sleeps for each message, and every fiber that wakes delivers
 * the first message of the list. So messages arrive in the order of their due times even if a
 * scheduler wakes sleepers of the same instant in any order. With a fixed delay every link keeps
 * its order.
 *
 * Messages are not copied: the receiver gets the sender's own object, and gets it twice if the
 * message is duplicated. So neither side may change a message or its bytes.
 *
 * @since 0.1.0
 */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Configuration from "../../domain/Configuration.ts"
import type { NodeId } from "../../domain/NodeId.ts"
import * as Random from "../../domain/Random.ts"
import * as KnownOptions from "../../services/options/KnownOptions.ts"
import * as Eager from "../../services/scheduling/Eager.ts"
import { monotonicMs } from "../../services/time/MonotonicClock.ts"
import {
  type Contact,
  type ContactProblem,
  type Inbound,
  type PeerMessage,
  Transport
} from "../../services/Transport.ts"
import { isTooOld, type LevelPlace } from "../../support/Features.ts"

/**
 * Delays and probabilities of the faults of a network.
 *
 * @category models
 * @since 0.1.0
 */
export interface Faults {
  /**
   * One-way delays are whole milliseconds drawn from [min, max]. With equal bounds every link keeps
   * its order.
   */
  readonly delayMsMin: number
  readonly delayMsMax: number
  /** Probabilities range from 0 (never) to 1 (always). */
  readonly lossProbability: number
  readonly duplicateProbability: number
  /**
   * Probability that a message takes up to `stragglerDelayMsMax` longer, and so arrives after much
   * else has happened.
   */
  readonly stragglerProbability: number
  readonly stragglerDelayMsMax: number
}

/**
 * A network without faults: every message arrives immediately and once.
 *
 * @category constants
 * @since 0.1.0
 */
export const healthy: Faults = {
  delayMsMin: 0,
  delayMsMax: 0,
  lossProbability: 0,
  duplicateProbability: 0,
  stragglerProbability: 0,
  stragglerDelayMsMax: 0
}

/**
 * The fate of one copy of a message. `Cut`: the link was down when the message was sent or when it
 * arrived. `Down`: the receiver was not listening.
 *
 * @category models
 * @since 0.1.0
 */
export type Fate = "Delivered" | "Lost" | "Cut" | "Down"

/**
 * One copy of a message, and its fate.
 *
 * @category models
 * @since 0.1.0
 */
export interface Passage {
  readonly from: NodeId
  readonly to: NodeId
  readonly message: PeerMessage
  readonly fate: Fate
}

/**
 * Options of a network: its seed, its faults, and an observer.
 *
 * @category options
 * @since 0.1.0
 */
export interface NetworkOptions extends Partial<Faults> {
  readonly seed: number
  /** Called for every copy of every message when its fate is known, before the delivery. */
  readonly tap?: (passage: Passage) => void
  /**
   * Runs `arrive` after `delayMs`. By default, a fiber of the sender sleeps for that time. Pass
   * your own function to give the network its own timers, so that messages still arrive while their
   * sender is paused or after it has stopped.
   */
  readonly after?: (delayMs: number, arrive: () => void) => void
}

/**
 * All links of a test cluster. Every change takes effect immediately, also for messages in flight.
 *
 * @category models
 * @since 0.1.0
 */
export interface Network {
  readonly setFaults: (faults: Partial<Faults>) => void
  /** Cuts one direction of one link. */
  readonly cut: (from: NodeId, to: NodeId) => void
  /** Adds `byMs` milliseconds to the delay of messages from `from` to `to`. */
  readonly slow: (from: NodeId, to: NodeId, byMs: number) => void
  /**
   * Breaks the connection between two nodes and restores it immediately. Messages in flight are
   * lost, and both nodes are told.
   */
  readonly reconnect: (a: NodeId, b: NodeId) => void
  /** Cuts every link of `id`, in both directions. */
  readonly isolate: (id: NodeId) => void
  /**
   * Cuts every link between different groups. Nodes that are not listed form one further group.
   * Replaces the previous partition.
   */
  readonly partition: (groups: ReadonlyArray<ReadonlyArray<NodeId>>) => void
  /**
   * Restores every link at its usual speed. The random delays, losses and duplicates (`Faults`)
   * stay as they are.
   */
  readonly heal: () => void
  readonly delivered: () => number
  readonly dropped: () => number
  /**
   * Makes `deliver` the receiver of `id`, in place of any earlier one. Returns a function that
   * removes it.
   */
  readonly listen: (id: NodeId, deliver: (event: Inbound) => void) => () => void
  readonly send: (from: NodeId, to: NodeId, message: PeerMessage) => Effect.Effect<void>
  /** Returns why no message from `from` would reach `to`, or `undefined` if it would. */
  readonly problem: (from: NodeId, to: NodeId) => ContactProblem | undefined
  /** The highest feature level that each node supports. A node's entry is set when it starts. */
  readonly supportedLevels?: Map<NodeId, number>
  /** For each node, the feature level of each of its named state machines. */
  readonly machines?: Map<NodeId, Readonly<Record<string, number>>>
}

interface UnderWay extends Omit<Passage, "fate"> {
  readonly dueMs: number
  /**
   * The number of times that the connection had broken before this message was sent. If it breaks
   * again, the message is lost.
   */
  readonly breaks: number
}

interface Links {
  readonly cuts: Set<string>
  readonly slowMs: Map<string, number>
  readonly breaks: Map<string, number>
  readonly isolated: Set<NodeId>
  groupOf: ReadonlyMap<NodeId, number>
}

const linkKey = (from: NodeId, to: NodeId): string => `${from} ${to}`

const ofLink = (values: ReadonlyMap<string, number>, from: NodeId, to: NodeId): number =>
  values.size === 0 ? 0 : values.get(linkKey(from, to)) ?? 0

const isUp = (links: Links, from: NodeId, to: NodeId): boolean =>
  !(links.cuts.size > 0 && links.cuts.has(linkKey(from, to))) && !links.isolated.has(from) && !links.isolated.has(to) &&
  links.groupOf.get(from) === links.groupOf.get(to)

const countBreaks = (links: Links, from: NodeId, to: NodeId): number => ofLink(links.breaks, from, to)

/**
 * Inserts `item` so that it arrives after all messages that are due at the same time or earlier.
 * The list is in reverse order: its last message arrives first.
 */
const insert = (underWay: Array<UnderWay>, item: UnderWay): void => {
  let low = 0
  let high = underWay.length
  while (low < high) {
    const middle = (low + high) >>> 1
    if ((underWay[middle]?.dueMs ?? 0) > item.dueMs) low = middle + 1
    else high = middle
  }
  underWay.splice(low, 0, item)
}

/** Draws the fate of each message from the seed. */
class Luck {
  faults: Faults
  #random: Random.RandomState

  constructor(seed: number, faults: Faults) {
    this.#random = seed >>> 0
    this.faults = faults
  }

  #draw(max: number): number {
    const drawn = Random.nextInt(this.#random, { min: 0, max })
    this.#random = drawn.state
    return drawn.value
  }

  #happens(probability: number): boolean {
    return this.#draw(1_000_000) < probability * 1_000_000
  }

  #delayMs(): number {
    const { delayMsMax, delayMsMin, stragglerDelayMsMax, stragglerProbability } = this.faults
    const usual = delayMsMin + this.#draw(delayMsMax - delayMsMin + 1)
    const isLate = this.#happens(stragglerProbability)
    const late = this.#draw(stragglerDelayMsMax + 1)
    return isLate ? usual + late : usual
  }

  /** Draws the fate of the next message, always with the same number of draws. */
  next(): { readonly isLost: boolean; readonly delaysMs: ReadonlyArray<number> } {
    const isLost = this.#happens(this.faults.lossProbability)
    const isTwice = this.#happens(this.faults.duplicateProbability)
    const delaysMs = [this.#delayMs(), this.#delayMs()]
    return { isLost, delaysMs: isTwice ? delaysMs : delaysMs.slice(0, 1) }
  }
}

const optionNames: KnownOptions.Names<NetworkOptions> = {
  seed: true,
  tap: true,
  after: true,
  delayMsMin: true,
  delayMsMax: true,
  lossProbability: true,
  duplicateProbability: true,
  stragglerProbability: true,
  stragglerDelayMsMax: true
}

const makeLinks = (): Links => ({
  cuts: new Set(),
  slowMs: new Map(),
  breaks: new Map(),
  isolated: new Set(),
  groupOf: new Map()
})

/** Returns the functions with which a test cuts, slows and restores links. */
const linkControls = (links: Links): Pick<Network, "cut" | "slow" | "isolate" | "partition" | "heal"> => ({
  cut: (from, to) => void links.cuts.add(linkKey(from, to)),
  slow: (from, to, byMs) => void links.slowMs.set(linkKey(from, to), byMs),
  isolate: (id) => void links.isolated.add(id),
  partition: (groups) => {
    links.groupOf = new Map(groups.flatMap((group, number) => group.map((id) => [id, number] as const)))
  },
  heal: () => {
    links.cuts.clear()
    links.slowMs.clear()
    links.isolated.clear()
    links.groupOf = new Map()
  }
})

/**
 * Creates a network whose links are all up.
 *
 * **Example** (Isolating one of three nodes)
 *
 * ```ts
 * import { TransportMemory } from "titan-raft"
 *
 * const network = TransportMemory.makeNetwork({ seed: 7, delayMsMin: 1, delayMsMax: 10 })
 * const transports = ["n1", "n2", "n3"].map((id) => TransportMemory.layer({ network, id }))
 *
 * network.isolate("n3")
 * network.heal()
 * ```
 *
 * @category constructors
 * @since 0.1.0
 */
export const makeNetwork = (options: NetworkOptions): Network => {
  KnownOptions.check(options, optionNames, "a network")
  const receivers = new Map<NodeId, (event: Inbound) => void>()
  const links = makeLinks()
  const underWay: Array<UnderWay> = []
  const counts: Record<Fate, number> = { Delivered: 0, Lost: 0, Cut: 0, Down: 0 }
  const luck = new Luck(options.seed, { ...healthy, ...options })

  const settle = ({ from, message, to }: Omit<Passage, "fate">, fate: Fate): void => {
    counts[fate]++
    options.tap?.({ from, to, message, fate })
  }
  const arrive = (passage: Omit<UnderWay, "dueMs">): void => {
    const { breaks, from, to } = passage
    if (!isUp(links, from, to) || breaks !== countBreaks(links, from, to)) return settle(passage, "Cut")
    const receiver = receivers.get(to)
    if (receiver === undefined) return settle(passage, "Down")
    settle(passage, "Delivered")
    receiver({ _tag: "Received", from, message: passage.message })
  }
  const arriveFirst = (): void => {
    const first = underWay.pop()
    if (first !== undefined) arrive(first)
  }
  const { after } = options
  const travel = (passage: Omit<UnderWay, "dueMs">, delayMs: number): Effect.Effect<void> => {
    if (after !== undefined) return Effect.succeed(after(delayMs, () => arrive(passage)))
    return Clock.clockWith((clock) => {
      insert(underWay, { ...passage, dueMs: monotonicMs(clock) + delayMs })
      return Effect.asVoid(Effect.forkDetach(Effect.andThen(Effect.sleep(delayMs), Effect.sync(arriveFirst))))
    })
  }
  const breakOff = (from: NodeId, to: NodeId): void => {
    links.breaks.set(linkKey(from, to), countBreaks(links, from, to) + 1)
    receivers.get(to)?.({ _tag: "PeerLost", peer: from })
  }

  return {
    supportedLevels: new Map(),
    machines: new Map(),
    setFaults: (changed) => void (luck.faults = { ...luck.faults, ...changed }),
    reconnect: (a, b) => {
      breakOff(a, b)
      breakOff(b, a)
    },
    ...linkControls(links),
    problem: (from, to) => !isUp(links, from, to) ? "Silent" : receivers.has(to) ? undefined : "ConnectionRefused",
    delivered: () => counts.Delivered,
    dropped: () => counts.Lost + counts.Cut + counts.Down,
    listen: (id, deliver) => {
      receivers.set(id, deliver)
      return () => {
        if (receivers.get(id) === deliver) receivers.delete(id)
      }
    },
    send: Eager.lazy((from: NodeId, to: NodeId, message: PeerMessage) => {
      const passage = { from, to, message, breaks: countBreaks(links, from, to) }
      const { delaysMs, isLost } = luck.next()
      if (!isUp(links, from, to)) return Effect.succeed(settle(passage, "Cut"))
      if (isLost) return Effect.succeed(settle(passage, "Lost"))
      const slowMs = ofLink(links.slowMs, from, to)
      const [first = 0, second] = delaysMs
      const once = travel(passage, first + slowMs)
      return second === undefined ? once : Effect.flatMapEager(once, () => travel(passage, second + slowMs))
    })
  }
}

/**
 * The transport of node `id` on `network`.
 *
 * **Details**
 *
 * Messages to the node itself or to an unknown node are dropped silently. A message that arrives
 * while no receiver listens is lost, so a node that restarts misses the messages that arrived while
 * it was down. Only `Network.reconnect` reports `PeerLost`. Servers are found by their ids,
 * whatever addresses the configuration has. A node exchanges no messages with a peer that does not
 * support the feature level that the cluster uses.
 *
 * **Example** (The nodes of a cluster in one process)
 *
 * ```ts
 * import { Layer } from "effect"
 * import { Configuration, KeyValueStore, RaftNode, StorageMemory, TransportMemory } from "titan-raft"
 *
 * const network = TransportMemory.makeNetwork({ seed: 1 })
 *
 * const node = (id: string) =>
 *   RaftNode.layer({ configuration: Configuration.ofVoters(["n1", "n2", "n3"]) }).pipe(Layer.provide([
 *     TransportMemory.layer({ network, id }),
 *     StorageMemory.layer({ disk: StorageMemory.makeDisk({ clusterId: "example", nodeId: id }) }),
 *     KeyValueStore.layer
 *   ]))
 * ```
 *
 * @category layers
 * @since 0.1.0
 */
export const layer = (options: { readonly network: Network; readonly id: NodeId }): Layer.Layer<Transport> =>
  Layer.sync(Transport)(() => {
    KnownOptions.check(options, { network: true, id: true }, "a transport")
    const { id, network } = options
    const heardMs = new Map<NodeId, number>()
    let members: ReadonlyArray<NodeId> = []
    let inForce = 0
    let place: LevelPlace | undefined
    const levelOf = (peer: NodeId): number => network.supportedLevels?.get(peer) ?? 0
    const isOutdated = (peer: NodeId): boolean =>
      network.supportedLevels?.has(peer) === true
      && isTooOld(place, { level: levelOf(peer), machines: network.machines?.get(peer) })
    const isRefused = (peer: NodeId): boolean => levelOf(peer) < inForce || isOutdated(peer)
    const reachable = () => members.filter((peer) => network.problem(id, peer) === undefined && !isOutdated(peer))
    const contactOf = (clock: Clock.Clock) => (peer: NodeId): Contact => {
      const problem = isRefused(peer) ? "Unwanted" : network.problem(id, peer)
      const lastMs = heardMs.get(peer)
      const ageMs = problem === undefined ? 0 : lastMs === undefined ? undefined : monotonicMs(clock) - lastMs
      return { id: peer, problem, reason: problem, ageMs, roundTripMs: undefined }
    }
    const listen = (deliver: (event: Inbound) => void) => (clock: Clock.Clock) =>
      Effect.sync(() =>
        network.listen(id, (event) => {
          if (event._tag === "Received") {
            if (isRefused(event.from)) return
            heardMs.set(event.from, monotonicMs(clock))
          }
          deliver(event)
        })
      )
    const announcing: Pick<Transport["Service"], "supportedLevels" | "supportedMachines" | "useLevels"> = {
      useLevels: (levels) => {
        inForce = levels.inForce
        place = levels.place
        network.supportedLevels?.set(id, levels.supported)
        network.machines?.set(id, levels.machines ?? {})
      },
      supportedLevels: () => new Map(reachable().map((peer) => [peer, levelOf(peer)])),
      supportedMachines: () => new Map(reachable().map((peer) => [peer, network.machines?.get(peer) ?? {}]))
    }
    return {
      sendsAs: id,
      send: Eager.lazy((to: NodeId, message: PeerMessage) =>
        to === id || isRefused(to) ? Effect.void : Eager.of(network, "send")(id, to, message)
      ),
      // If a program's own network doesn't store the levels, the nodes ask each other for them.
      ...(network.supportedLevels && network.machines && announcing),
      reconfigure: (configuration) =>
        Effect.sync(() => {
          members = Configuration.members(configuration).filter((one) => one !== id)
        }),
      inbound: (deliver) =>
        Effect.asVoid(Effect.acquireRelease(Clock.clockWith(listen(deliver)), (stop) => Effect.sync(stop))),
      contacts: Clock.clockWith((clock) => Effect.sync(() => members.map(contactOf(clock))))
    }
  })
