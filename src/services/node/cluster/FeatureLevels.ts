/**
 * Tracks a node's feature levels: the level that its state machine supports, those that the other
 * servers support, and the one in force. A *feature level* says which commands and formats the log
 * may contain. Above `levelMin` (`MinimumLevel.ts`), it rises only when all members support the
 * higher one (`domain/LevelChange.ts`).
 *
 * A node with the key-value store has one level, which is Titan's own. If a user's machine runs
 * alone, without the store, the log holds two levels: the machine's and Titan's.
 */
import * as Effect from "effect/Effect"
import type * as Stream from "effect/Stream"
import type { Entry } from "../../../domain/Entry.ts"
import type { Event } from "../../../domain/Event.ts"
import * as LevelChange from "../../../domain/LevelChange.ts"
import * as Levels from "../../../domain/Levels.ts"
import type { NodeId } from "../../../domain/NodeId.ts"
import { isLeader, type LeaderState, type NodeState } from "../../../domain/NodeState.ts"
import { levelMax, levelMin, titanName } from "../../../support/Features.ts"
import { phrases } from "../../errors/ReleasedTexts.ts"
import * as AnnouncedLayouts from "../../machine/compatibility/AnnouncedLayouts.ts"
import { SnapshotLevel } from "../../machine/compatibility/StateRestoring.ts"
import * as Reply from "../../machine/encoding/Reply.ts"
import { announcedVersions } from "../../machine/interface/UpgradeTargets.ts"
import type { StateMachine } from "../../StateMachine.ts"
import type { Status } from "../../status/NodeStatus.ts"
import { StorageError } from "../../Storage.ts"
import { isFounding } from "./Founding.ts"
import type { Announcing } from "./LevelExchange.ts"
import { findObstacle, type Obstacle } from "./MemberSupport.ts"
import type { MinimumLevel } from "./MinimumLevel.ts"
import type { UpgradeHold } from "./UpgradeHold.ts"

type Machine = StateMachine["Service"]

interface Parts {
  readonly id: NodeId
  readonly machine: Machine
  readonly transport: Announcing
  readonly offer: (event: Event) => void
}

const supportedBy = ({ levels }: Machine): number => levels?.supported ?? 0

/** Tells the machine the level that is in force. */
export const tell = (machine: Machine, { index, level }: Levels.Raised): void => {
  // Destructure here, and not in the parameter list. A pattern there would appear in the published
  // `.d.ts` file, where it would name internal members that the published types omit.
  const { levels, nodeHooks } = machine
  if (Levels.ofMachine(level) > 0) levels?.onLevel?.(Levels.ofMachine(level), index)
  if (Levels.ofTitan(level) > 0) nodeHooks?.onTitanLevel?.(Levels.ofTitan(level), index)
}

/**
 * Returns the level after `entry` was applied. If the entry raises the level, tells the machine.
 */
export const raisedBy = (
  machine: Machine,
  before: Levels.Raised | undefined,
  { index, payload }: Entry
): Levels.Raised | undefined => {
  if (payload._tag !== "Level" || payload.level <= (before?.level ?? 0)) return before
  const raised = { level: payload.level, index }
  tell(machine, raised)
  return raised
}

const levelProblem = (machine: Machine, { index, level }: Levels.Raised): string | undefined =>
  Levels.ofMachine(level) <= supportedBy(machine) && Levels.ofTitan(level) <= levelMax
    ? undefined
    : `the cluster has used feature level ${
      Levels.describe(level)
    } since entry ${index}, and this program supports only level ${supportedBy(machine)}`

const withAdvice = (problem: string): string =>
  `${problem}. Start this server with the version of the program that the other servers run`

const unsupported = (problem: string): StorageError =>
  new StorageError({ reason: "Unsupported", path: "state machine", message: withAdvice(problem), problem })

/** Restores the machine from the state of a snapshot, and tells it the level of the snapshot. */
export const restore = <E>(
  machine: Machine,
  content: Stream.Stream<Uint8Array, E>,
  level: Levels.Raised | undefined
): Effect.Effect<void, E | StorageError> => {
  if (level === undefined) return machine.restore(content)
  const problem = levelProblem(machine, level)
  if (problem !== undefined) return Effect.fail(unsupported(problem))
  const ofTitan = machine.machines === undefined ? Levels.ofTitan(level.level) : level.level
  const restored = Effect.provideService(machine.restore(content), SnapshotLevel, ofTitan)
  return Effect.tap(restored, () => Effect.sync(() => tell(machine, level)))
}

/** Fails if the log raises the level above what the machine supports. */
export const check = (machine: Machine, entries: ReadonlyArray<Entry>): Effect.Effect<void, StorageError> => {
  const raised = Levels.appended([], entries).at(-1)
  const problem = raised === undefined ? undefined : levelProblem(machine, raised)
  return problem === undefined ? Effect.void : Effect.fail(unsupported(problem))
}

/**
 * Tells the transport the level in force, and raises the level when all members support a higher
 * one.
 */
export class FeatureLevels {
  readonly #id: NodeId
  readonly #machine: Machine
  readonly #transport: Announcing
  readonly #offer: (event: Event) => void
  readonly hold: UpgradeHold
  readonly minimum: MinimumLevel
  #known: Levels.Levels | undefined
  #layouts: AnnouncedLayouts.Announcement | undefined
  /**
   * The highest level that a command has asked for while all members supported it. If the machine
   * has the option `risesOnDemand`, the leader raises the level only this far, unless the cluster
   * began with this process.
   */
  #demanded = 0

  constructor({ id, machine, offer, transport }: Parts, hold: UpgradeHold, minimum: MinimumLevel) {
    this.#id = id
    this.#machine = machine
    this.#transport = transport
    this.hold = hold
    this.minimum = minimum
    this.#offer = offer
  }

  /** The highest level that each server supports, for this server and the connected members. */
  get announced(): ReadonlyMap<NodeId, number> {
    return new Map(this.#transport.supportedLevels()).set(this.#id, supportedBy(this.#machine))
  }

  /** True if this server supports a level above 0, of its machine or of Titan. */
  get hasLevels(): boolean {
    return supportedBy(this.#machine) > 0 || this.#titanSupported > 0
  }

  /**
   * Passes a new level on to the transport and, on a leader, raises the level when it can. Called
   * before the transport connects, and after each turn of the node's main loop. Throws if the level
   * in force is higher than this server supports.
   */
  observe(state: NodeState): void {
    const { levels } = state
    if (levels !== this.#known) this.#use(levels)
    this.hold.observe(state)
    if (!isLeader(state)) return
    const isOnDemand = this.#machine.levels?.risesOnDemand === true && !this.hold.isFounder
    const wanted = isOnDemand ? this.#demanded : supportedBy(this.#machine)
    const titanInForce = Levels.ofTitan(Levels.logged(levels))
    // Return early in the usual case, in which the cluster already uses the wanted levels.
    if (wanted <= Levels.latest(levels) && this.#titanSupported <= titanInForce) return
    if (this.minimum.isMissing(state) && !this.minimum.mayRaise(state)) return
    const members = [...state.role.progress.keys()]
    const isHeld = this.hold.holders(state).length > 0
    const common = (supported: ReadonlyMap<NodeId, number>): number =>
      isHeld ? 0 : Math.min(...members.map((id) => supported.get(id) ?? 0))
    // The log stores the machine's level and Titan's in one number. Raising one must not lower the
    // other.
    const ofMachine = Math.max(Levels.latest(levels), Math.min(wanted, common(this.announced)))
    const ofTitan = Math.max(titanInForce, common(this.#announcedOfTitan))
    const least = this.minimum.isMissing(state) ? this.#firstLevel(state, isHeld) : 0
    const level = this.#titanSupported === 0
      ? Levels.combined(Math.max(ofMachine, least), titanInForce)
      : Levels.combined(ofMachine, Math.max(ofTitan, least))
    const announced = new Map(members.map((id) => [id, level]))
    if (LevelChange.next(state, announced) === undefined) return
    if (this.#transport.exchange?.confirm(members) === false) return
    this.#offer({ _tag: "RaiseLevel", announced })
  }

  /**
   * Returns the level of Titan at which a cluster below the minimum goes on. A new cluster ignores
   * its absent voters, because its programs rely on what this release gives their handlers.
   */
  #firstLevel(state: LeaderState, isHeld: boolean): number {
    if (isHeld || !isFounding(state)) return levelMin
    const announced = this.#titanSupported === 0 ? this.announced : this.#announcedOfTitan
    return Math.max(levelMin, Math.min(...announced.values()))
  }

  /** Returns the members that keep the level from rising to `needed`. */
  obstacleTo(state: LeaderState, needed: number): Obstacle | undefined {
    return findObstacle(this.#transport, {
      members: state.role.progress.keys(),
      announced: this.announced,
      supports: (level = 0) => level >= needed,
      holders: this.hold.holders(state)
    })
  }

  /**
   * The highest level of Titan that this server supports, if the log counts it separately. That is
   * the case only for a user's machine that runs alone. Otherwise it is 0.
   */
  get #titanSupported(): number {
    return this.#machine.nodeHooks?.onTitanLevel === undefined ? 0 : levelMax
  }

  get #announcedOfTitan(): ReadonlyMap<NodeId, number> {
    const peers = Array.from(this.#transport.supportedMachines())
    return new Map(peers.map(([id, machines]) => [id, machines[titanName] ?? 0])).set(this.#id, this.#titanSupported)
  }

  /** Returns Titan's level at the end of the log. */
  titanLevel({ levels }: NodeState): number {
    return this.#titanSupported === 0 ? Levels.latest(levels) : Levels.ofTitan(Levels.logged(levels))
  }

  report(state: NodeState): Pick<Status, "supportedLevels" | "supportedTitanLevels" | "titanLevel" | "upgradesHeldBy"> {
    const common = { supportedLevels: this.announced, ...this.hold.report(state) }
    if (this.#titanSupported === 0) return common
    return { ...common, titanLevel: this.titanLevel(state), supportedTitanLevels: this.#announcedOfTitan }
  }

  /**
   * Refuses a command that some members don't support yet. Returns `undefined` if the command can
   * be appended, "Soon" if the level is about to rise, and otherwise the reply that names those
   * members.
   */
  refusalOf(state: NodeState, command: Uint8Array): Uint8Array | "Soon" | undefined {
    const { levels } = this.#machine
    if (levels === undefined || levels.supported <= Levels.latest(state.levels)) return undefined
    const needed = levels.neededFor(command)
    const inForce = Levels.latest(state.levels)
    if (needed <= inForce || !isLeader(state)) return undefined
    const obstacle = this.obstacleTo(state, needed)
    if (obstacle === undefined) {
      this.#demanded = Math.max(this.#demanded, needed)
      return "Soon"
    }
    const message =
      `this command ${phrases.levelTooLow} ${needed}, and the cluster uses level ${inForce} until all members ` +
      `support a higher one: ${obstacle.advice}`
    return Reply.tooNew({ message, servers: obstacle.servers })
  }

  #use(levels: Levels.Levels): void {
    this.#known = levels
    const raised = levels.at(-1)
    const problem = raised === undefined ? undefined : levelProblem(this.#machine, raised)
    if (problem !== undefined) throw new Error(withAdvice(problem))
    this.#transport.useLevels({
      supported: supportedBy(this.#machine),
      inForce: Levels.latest(levels),
      place: this.minimum.place,
      machines: {
        ...(this.#titanSupported === 0 ? this.#machine.machines?.supported : { [titanName]: this.#titanSupported }),
        ...announcedVersions(this.#machine),
        ...(this.#layouts ??= AnnouncedLayouts.of(this.#machine)),
        ...this.hold.announcement
      }
    })
  }
}
