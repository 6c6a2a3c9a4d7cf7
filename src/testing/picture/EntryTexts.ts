/** Describes log entries as text. Commands are shown as the state machine decodes them. */
import type { Entry, Payload } from "../../domain/Entry.ts"
import * as Levels from "../../domain/Levels.ts"
import { commandsOf, isPack } from "../../services/machine/interface/Packs.ts"
import type { Inspection } from "../../services/StateMachine.ts"
import { cut, hexadecimal, lineOf } from "../Values.ts"
import { configurationText } from "./ConfigurationText.ts"

export interface Described {
  readonly text: string
  /** The keys that a command concerns: the string values of its fields named `key`. */
  readonly keys: ReadonlyArray<string>
}

const keysIn = (value: unknown): ReadonlyArray<string> => {
  if (typeof value !== "object" || value === null) return []
  return Object.entries(value).flatMap(([name, part]: [string, unknown]) =>
    name === "key" && typeof part === "string" ? [cut(part, 100)] : keysIn(part)
  )
}

/** The most bytes that are shown of a command that can't be decoded. */
const bytesMax = 40

export class EntryTexts {
  readonly #inspection: Inspection | undefined
  /**
   * Descriptions by payload object. Servers in memory share these objects, so each is described
   * once.
   */
  readonly #known = new WeakMap<object, Described>()

  constructor(inspection: Inspection | undefined) {
    this.#inspection = inspection
  }

  command(bytes: Uint8Array): Described {
    try {
      const value = this.#inspection?.command(bytes)
      if (value !== undefined) return { text: lineOf(value), keys: [...new Set(keysIn(value))] }
    } catch {
      // These bytes are not a command of this state machine.
    }
    return { text: `${hexadecimal(bytes.subarray(0, bytesMax))}${bytes.length > bytesMax ? "…" : ""}`, keys: [] }
  }

  #pack(bytes: Uint8Array): Described {
    const parts = commandsOf(bytes).map((part) => this.command(part))
    const keys = [...new Set(parts.flatMap((part) => part.keys))]
    return { text: `a pack of ${cut(parts.map(({ text }) => text).join("; "), 500) || "no commands"}`, keys }
  }

  #payload(payload: Payload): Described {
    switch (payload._tag) {
      case "Noop":
        return { text: "no-op", keys: [] }
      case "Command":
        return this.command(payload.bytes)
      case "SessionCommand": {
        const { keys, text } = isPack(payload.bytes) ? this.#pack(payload.bytes) : this.command(payload.bytes)
        const { sequence, session } = payload.sequenced
        return { text: `${text} (session ${session}, command ${sequence})`, keys }
      }
      case "Configuration":
        return { text: `members: ${configurationText(payload.configuration)}`, keys: [] }
      case "OpenSession":
        return { text: "opens a session", keys: [] }
      case "Level":
        return { text: `feature level ${Levels.describe(payload.level)}`, keys: [] }
      default:
        return payload satisfies never
    }
  }

  entry({ payload, term }: Entry): Described {
    let known = this.#known.get(payload)
    if (known === undefined) {
      const { keys, text } = this.#payload(payload)
      known = { text: `term ${term}: ${text}`, keys }
      this.#known.set(payload, known)
    }
    return known
  }
}
