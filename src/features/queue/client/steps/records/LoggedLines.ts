/**
 * Recognizes the lines that earlier runs of a job's handler have logged outside of steps. The
 * handler runs from its start again after each wait, and would otherwise repeat those lines.
 */
import { hash } from "node:crypto"
import { loggedLinesMax } from "../../../model/Limits.ts"
import type { Records } from "./History.ts"

const hashLength = 8

/** The most hashes of lines that one record holds. */
const recordLinesMax = 500

export class LoggedLines {
  /**
   * How often earlier runs logged each line, by its hash. It is a count because a loop can log the
   * same text in each round.
   */
  readonly #earlier = new Map<string, number>()
  #unstored: Array<string> = []
  #count = 0

  /** Loads the lines of earlier runs. This run may already have repeated some of them. */
  load(records: Records): void {
    const own = this.#unstored
    this.#unstored = []
    this.#count = 0
    for (const [path, { text }] of records) {
      if (!path.startsWith("logged/")) continue
      for (const line of text.split(" ")) {
        this.#earlier.set(line, (this.#earlier.get(line) ?? 0) + 1)
        this.#count++
      }
    }
    for (const line of own) this.#add(line)
  }

  #add(line: string): boolean {
    const earlier = this.#earlier.get(line) ?? 0
    if (earlier > 0) this.#earlier.set(line, earlier - 1)
    else if (this.#count++ < loggedLinesMax) this.#unstored.push(line)
    return earlier === 0
  }

  /** Notes that the handler logs a line. Returns false if this repeats a line of an earlier run. */
  add(text: string): boolean {
    return this.#add(hash("sha256", text, "base64").slice(0, hashLength))
  }

  /**
   * Takes the hashes of new lines, as the text of the next `logged/` record. Returns `undefined` if
   * there are none.
   */
  take(): string | undefined {
    return this.#unstored.length === 0 ? undefined : this.#unstored.splice(0, recordLinesMax).join(" ")
  }
}
