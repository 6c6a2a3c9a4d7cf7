/**
 * Finds out whether replaying the log rebuilds a SQL database correctly. The replay has to skip the
 * commands of the user's own state machines, because `titan` doesn't have their code.
 *
 * Such a machine can affect a database in one way only. It may write to the key-value store
 * (`storeCommandOf`), and that write may make the store refuse the keys, jobs or conditions of a
 * later SQL transaction. The transaction's rows are then refused too, but a replay that skips the
 * machine would keep them.
 */
import type { Entry, LogIndex } from "../../domain/Entry.ts"
import { orUndefined, storeCommandOf } from "../../features/sql/model/Messages.ts"
import * as NamedRequests from "../../services/machine/encoding/NamedRequests.ts"
import { commandsIn } from "../../services/machine/interface/EntryCommand.ts"
import type { Committed } from "../../services/machine/interface/Requests.ts"
import { databaseOf } from "../../services/status/MachineStatus.ts"

/**
 * A point at which the replay may go wrong. The transaction at `index` uses the store, and follows
 * a command of the skipped `machine`.
 */
export interface Doubt {
  readonly machine: string
  readonly index: LogIndex
  /**
   * True if the machine was opened with a schema for its commands. The risk is then lower, because
   * such a machine writes to the store only if the user's program has added a `storeCommandOf` to
   * it.
   */
  readonly hasSchema: boolean
}

export class SkippedMachines {
  readonly #database: string
  /**
   * Maps the name of each opened machine, including databases, to true if the machine has a schema
   * for its commands.
   */
  readonly opened = new Map<string, boolean>()
  /** The skipped machines that have had a command after the snapshot. */
  readonly #used = new Set<string>()
  /** For each machine in `#used`, the index of the first later transaction that uses the store. */
  readonly #doubts = new Map<string, LogIndex>()

  /** `database` is the name of the state machine that holds the database to replay. */
  constructor(database: string) {
    this.#database = database
  }

  /** Notes a machine that the snapshot has, or that an entry opens. */
  open({ command, name }: Pick<NamedRequests.Opening, "command" | "name">): void {
    this.opened.set(name, command !== undefined && this.opened.get(name) !== false)
  }

  /**
   * Examines a log entry for signs that the replay may go wrong. Call it for every entry after the
   * snapshot, in order.
   */
  see(entry: Entry): void {
    for (const command of commandsIn(entry)) this.#see(command)
  }

  #see({ command, index }: Committed): void {
    if (!NamedRequests.isNamed(command)) return
    if (NamedRequests.isOpening(command)) {
      const opening = orUndefined(() => NamedRequests.decodeOpening(command))
      return opening && this.open(opening)
    }
    const { name, request } = NamedRequests.decode(command)
    if (databaseOf(name) === undefined) this.#used.add(name)
    else if (name === this.#database && storeCommandOf(request) !== undefined) {
      for (const machine of this.#used) {
        if (!this.#doubts.has(machine)) this.#doubts.set(machine, index)
      }
    }
  }

  /**
   * Returns the points at which the replay may go wrong, in log order. Leaves out machines that
   * were never opened, because their commands had no effect.
   */
  get doubts(): ReadonlyArray<Doubt> {
    return [...this.#doubts].flatMap(([machine, index]) => {
      const hasSchema = this.opened.get(machine)
      return hasSchema === undefined ? [] : [{ machine, index, hasSchema }]
    })
  }
}
