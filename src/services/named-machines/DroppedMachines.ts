/**
 * Records the named machines that an operator has dropped (`DropEntries.ts`). A name stays here for
 * good, and in every snapshot. A server whose program still has the machine would otherwise open it
 * again, and a client of the old machine could reach a new one with the same name.
 */
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import type { LogIndex } from "../../domain/Entry.ts"
import { renumbered, type Renumbering } from "../../domain/Numbering.ts"
import * as DropEntries from "../machine/encoding/DropEntries.ts"
import * as NamedRequests from "../machine/encoding/NamedRequests.ts"
import * as Reply from "../machine/encoding/Reply.ts"
import * as TimeEntries from "../machine/encoding/TimeEntries.ts"
import { describeDropped, type WordsFor } from "../machine/interface/MachineNames.ts"
import type { StateHashing } from "../machine/interface/StateHashing.ts"
import type { Dropped } from "./NamedContent.ts"
import type { NamedMachine } from "./NamedMachine.ts"

/**
 * All servers agree on this hash of a dropped machine. Without it, a server whose state of that
 * machine had diverged could never be found equal to the others again.
 */
const noState: StateHashing = { version: "dropped", capture: Effect.succeed(Stream.empty) }

export class DroppedMachines {
  readonly #parts: ReadonlyMap<string, NamedMachine>
  readonly #wordsFor: WordsFor
  readonly #indices = new Map<string, LogIndex>()

  constructor(parts: ReadonlyMap<string, NamedMachine>, wordsFor: WordsFor) {
    this.#parts = parts
    this.#wordsFor = wordsFor
  }

  /** The dropped machines in the order of the log. */
  get all(): ReadonlyArray<Dropped> {
    return Array.from(this.#indices, ([name, index]) => ({ name, index }))
  }

  get hashes(): ReadonlyArray<readonly [string, StateHashing]> {
    return Array.from(this.#indices.keys(), (name) => [name, noState])
  }

  has(name: string): boolean {
    return this.#indices.has(name)
  }

  add({ index, name }: Dropped): void {
    this.#indices.set(name, index)
    this.#parts.get(name)?.close(index)
  }

  /** Returns false for a machine that a server setting adds, such as a database. */
  mayDrop(name: string): boolean {
    return this.#wordsFor(name).builtIn === undefined
  }

  /** Applies a drop. Every server has every open machine, so all of them decide alike. */
  apply(name: string, index: LogIndex): Uint8Array {
    if (this.#parts.get(name)?.isOpen() === true && this.mayDrop(name)) this.add({ name, index })
    const droppedAt = this.#indices.get(name)
    return droppedAt === undefined ? Reply.unreadable : DropEntries.reply(droppedAt)
  }

  /** Returns the reason why the leader keeps a drop out of the log, if there is one. */
  findObstacle(name: string): string | undefined {
    if (this.has(name)) return undefined
    const words = this.#wordsFor(name)
    if (!this.mayDrop(name)) return `${words.name} is a ${words.kind}, and only your own state machines can be dropped`
    const part = this.#parts.get(name)
    if (part === undefined) {
      const others = [...this.#parts.values()].filter((one) => one.isOpen() && this.mayDrop(one.name))
      const names = others.map((one) => one.name).join(", ") || "none"
      return `the cluster has no state machine ${JSON.stringify(name)}; it has ${names}`
    }
    if (!part.isOpen()) {
      return `the state machine ${name} has not begun, because not every member has had it. Remove it from the program`
    }
    const behind = part.machine.nodeHooks?.delivery?.consumers.report(Infinity).find(({ backlog }) => backlog > 0)
    return behind && `the consumer ${behind.name} of ${name} still has a backlog of ${behind.backlog}. `
        + `Let it catch up. To give up its events, run: titan machine drop-consumer ${name} ${behind.name}`
  }

  /** Returns the reason to refuse a request, if it is for a dropped machine. */
  findProblem(name: string): string | undefined {
    const index = this.#indices.get(name)
    return index === undefined ? undefined : describeDropped(name, index)
  }

  /** See `NamedMachines.voided`. */
  voided(command: Uint8Array): Uint8Array {
    if (!NamedRequests.isRequest(command)) return command
    const name = NamedRequests.nameIn(command)
    if (name === DropEntries.address) return DropEntries.encode("")
    return this.has(name) ? NamedRequests.encode(name, TimeEntries.voided) : command
  }

  renumber(renumbering: Renumbering): void {
    for (const { index, name } of this.all) this.add({ name, index: renumbered(renumbering, index) })
  }
}
