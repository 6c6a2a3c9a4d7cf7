/**
 * A simple model of idempotency keys, against which tests check the real `KeyTable.ts`. The reply
 * to a command with such a key is kept for `keepMs`, so that a retry gets the same reply.
 */
import * as KeyEntries from "../../services/machine/encoding/KeyEntries.ts"
import { hexadecimal } from "../Values.ts"

export interface Key {
  readonly id: string
  readonly fingerprint: string
  readonly keepMs: number
}

/** Returns the idempotency key of an encoded command, or `undefined` if it has none. */
export const keyIn = (command: Uint8Array): Key | undefined =>
  KeyEntries.isKeyed(command)
    ? {
      id: hexadecimal(command.subarray(KeyEntries.idAt, KeyEntries.fingerprintAt)),
      fingerprint: hexadecimal(command.subarray(KeyEntries.fingerprintAt, KeyEntries.markBytes)),
      keepMs: 1000 * new DataView(command.buffer, command.byteOffset).getUint32(2)
    }
    : undefined

interface Kept<R> {
  readonly key: Key
  readonly result: R
  /**
   * The age of the stored reply. Replies age through log entries that report elapsed time. The age
   * is `undefined` until the first such entry after the command. That entry only sets the age to 0,
   * because the time that it reports may have passed before the command was applied.
   */
  ageMs: number | undefined
}

export class KeptReplies<R> {
  readonly #all = new Map<string, Kept<R>>()

  find({ id }: Key): Kept<R> | undefined {
    return this.#all.get(id)
  }

  keep(key: Key, result: R): void {
    this.#all.set(key.id, { key, result, ageMs: undefined })
  }

  age(elapsedMs: number): void {
    for (const [id, kept] of this.#all) {
      kept.ageMs = kept.ageMs === undefined ? 0 : kept.ageMs + elapsedMs
      if (kept.ageMs >= kept.key.keepMs) this.#all.delete(id)
    }
  }
}
