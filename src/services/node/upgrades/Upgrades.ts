/**
 * Connects each machine's `UpgradeCoordinator` to the node, and makes a machine's commands wait
 * while it switches to another version.
 */
import * as Effect from "effect/Effect"
import type { NodeId } from "../../../domain/NodeId.ts"
import type { NodeState } from "../../../domain/NodeState.ts"
import type { Note } from "../../adapters/NodeTransport.ts"
import { commandsOf } from "../../machine/interface/Packs.ts"
import { type Versioned, versionedIn } from "../../machine/interface/UpgradeTargets.ts"
import type { VersionStatus } from "../../status/VersionStatus.ts"
import type { Topics } from "../cluster/PeerNotes.ts"
import type { NodePart } from "../NodePart.ts"
import type { Source } from "../own-entries/OwnEntries.ts"
import type { InnerRequests } from "../requests/NodeRequests.ts"
import { StateWaiters } from "../waiting/StateWaiters.ts"
import { topic, type TrialNote } from "./TrialNotes.ts"
import { TrialRecord } from "./TrialRecord.ts"
import { type Parts as SwitchParts, UpgradeCoordinator } from "./UpgradeCoordinator.ts"

interface Parts extends Omit<SwitchParts, "record" | "send"> {
  /** The version of each machine in the snapshot that the node has started with. */
  readonly stored: ReadonlyMap<string, number>
}

/** The callers that wait until one machine takes requests again. */
interface Gate extends Pick<Versioned, "commandIn"> {
  readonly waiters: StateWaiters
}

export class Upgrades implements NodePart {
  readonly topics: Topics = { [topic.name]: (from, note) => this.#receive(from, note) }
  readonly #parts: Parts
  readonly #coordinators: ReadonlyArray<UpgradeCoordinator>
  readonly #commandGates: ReadonlyArray<Gate>
  readonly #readGates: ReadonlyArray<Gate>
  #waitingBytes = 0
  readonly sources: ReadonlyArray<Source>

  constructor(parts: Parts) {
    const { fork, heap, state, storage, stored, transport } = parts
    const record = storage.trialNotes && new TrialRecord(storage.trialNotes, heap?.max.heap)
    const send = (to: NodeId, note: TrialNote): void =>
      to === state().id ? this.#deliver(to, note) : void fork(transport.sendNote(to, topic.encode(note)))
    this.#parts = parts
    this.#coordinators = versionedIn(parts.machine)
      .filter(({ versions }) => versions.newest > 1)
      .map((machine) => new UpgradeCoordinator(machine, stored.get(machine.name) ?? 1, { ...parts, record, send }))
    const gates = (mustWait: (one: UpgradeCoordinator, state: NodeState) => boolean): ReadonlyArray<Gate> =>
      this.#coordinators.map((one) => ({
        commandIn: one.machine.commandIn,
        waiters: new StateWaiters({ state, run: fork }, (latest) => mustWait(one, latest))
      }))
    this.#commandGates = gates((one, latest) => one.holdsCommands(latest))
    this.#readGates = gates((one, latest) => one.holdsReads(latest))
    this.sources = this.#coordinators
  }

  #deliver(from: NodeId, note: TrialNote): void {
    this.#coordinators.find(({ machine }) => machine.name === note.machine)?.receive(from, note)
  }

  #receive(from: NodeId, note: Note): void {
    const decoded = topic.decode(note)
    if (decoded !== undefined) this.#deliver(from, decoded)
  }

  /** Called after each turn. */
  observe(state: NodeState, nowMs: number): void {
    for (const one of this.#coordinators) one.observe(state, nowMs)
    for (const { waiters } of this.#commandGates) waiters.observe()
    for (const { waiters } of this.#readGates) waiters.observe()
  }

  /**
   * Returns the time that this server adds to its timeouts, because converting a machine's state to
   * its next version may block servers.
   */
  readonly graceMs = (nowMs: number): number =>
    this.#coordinators.reduce((sum, { member }) => sum + member.graceMs(nowMs), 0)

  /** Returns true if this entry must stay out of the log now, because its machine is switching. */
  readonly isFrozen = (entry: Uint8Array): boolean =>
    this.#coordinators.some((one) => one.isFrozen(this.#parts.state()) && one.machine.commandIn(entry) !== undefined)

  /** Returns true if the node would refuse this command now, because its machine is switching. */
  holdsCommand(command: Uint8Array): boolean {
    return this.#commandGates.some((gate) => gate.waiters.isNeeded && commandsOf(command).some(gate.commandIn))
  }

  readonly holdsCopy = (): boolean => this.graceMs(this.#parts.now()) > 0

  report(state: NodeState): { readonly machineVersions: ReadonlyArray<VersionStatus> } {
    const present = this.#coordinators.filter(({ machine }) => machine.drop?.index() === undefined)
    return { machineVersions: present.map((one) => one.status(state)) }
  }

  /**
   * Runs `ask`, which submits `requests`, once their machine has finished switching versions. If
   * too many requests wait already, or after half of the request timeout, it runs `ask` anyway. A
   * command is then refused as not applied, and its client tries again.
   */
  #after<A, E>(
    gates: ReadonlyArray<Gate>,
    requests: ReadonlyArray<Uint8Array>,
    ask: Effect.Effect<A, E>
  ): Effect.Effect<A, E> {
    return Effect.suspend(() => {
      const { requestTimeoutMs, waitingBytesMax, waitingRequestsMax } = this.#parts.options
      const waiters = gates.find((gate) => gate.waiters.isNeeded && requests.flatMap(commandsOf).some(gate.commandIn))
        ?.waiters
      if (waiters === undefined) return ask
      if (waiters.size >= waitingRequestsMax || this.#waitingBytes >= waitingBytesMax) return ask
      const bytes = requests.reduce((sum, { length }) => sum + length, 0)
      this.#waitingBytes += bytes
      return Effect.timeoutOption(waiters.ended, requestTimeoutMs / 2).pipe(
        Effect.ensuring(Effect.sync(() => void (this.#waitingBytes -= bytes))),
        Effect.andThen(ask)
      )
    })
  }

  /**
   * Wraps the requests so that they wait during a switch. Commands must wait before the node takes
   * them, because the node decodes them with the version that runs at that moment.
   */
  holding(all: InnerRequests): InnerRequests {
    if (this.#coordinators.length === 0) return all
    const gates = this.#commandGates
    return {
      ...all,
      propose: (command, head) => this.#after(gates, [command], all.propose(command, head)),
      proposeInSession: (command, ...rest) => this.#after(gates, [command], all.proposeInSession(command, ...rest)),
      proposeAll: (commands, options) =>
        this.#after(gates, commands.map(({ command }) => command), all.proposeAll(commands, options)),
      read: (query, options, head) => this.#after(this.#readGates, [query], all.read(query, options, head)),
      readAll: (queries, options) => this.#after(this.#readGates, queries, all.readAll(queries, options))
    }
  }
}
