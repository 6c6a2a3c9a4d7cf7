/**
 * Checks the rules of the *feature level*, a number in the log that says which kinds of commands
 * the cluster may execute. The level only rises, and a command that needs a higher level than the
 * one in force changes nothing.
 */
import type { Entry, LogIndex } from "../../domain/Entry.ts"
import * as Levels from "../../domain/Levels.ts"
import type { StateMachine } from "../../services/StateMachine.ts"
import { firstLevel } from "../../support/Features.ts"
import { demand } from "./Violation.ts"

export class LevelRules {
  /** The feature levels that the committed log has set, each with the index of its entry. */
  #raised: Levels.Levels = []
  /**
   * The `levels` property of the newest state machine that any server has run, which is the one
   * that supports the highest level.
   */
  #newest: StateMachine["Service"]["levels"]

  /** Notes the state machine with which a server starts, to keep `#newest` up to date. */
  started({ levels }: StateMachine["Service"]): void {
    if (levels !== undefined && levels.supported > (this.#newest?.supported ?? 0)) this.#newest = levels
  }

  /** Checks a committed entry. The caller passes the entries in log order, without gaps. */
  committed(entry: Entry): void {
    const { index, payload } = entry
    if (payload._tag !== "Level") return
    const before = Levels.logged(this.#raised)
    demand(payload.level > before, "the feature level only rises", () => `${before} to ${payload.level} at ${index}`)
    this.#raised = Levels.appended(this.#raised, [entry])
  }

  /**
   * Returns true if the command at `index` needs a higher feature level than the one in force at
   * that index, so that servers must not execute it.
   */
  isTooNew(index: LogIndex, command: Uint8Array): boolean {
    if (this.#newest === undefined) return false
    return this.#newest.neededFor(command) > Levels.ofMachine(Levels.at(this.#raised, index)?.level)
  }

  /** Returns true if the feature level in force at `index` has packs. */
  hasPacks(index: LogIndex): boolean {
    const level = Levels.at(this.#raised, index)?.level
    return Math.max(Levels.ofMachine(level), Levels.ofTitan(level)) >= firstLevel.packs
  }
}
