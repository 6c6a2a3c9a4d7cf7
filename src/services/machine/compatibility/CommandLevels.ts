/**
 * Marks the commands that later versions of a program have added to its state machine
 * (`AddedCommands`). The mark holds the *feature level* that the command needs. Each version that
 * adds commands supports one more level.
 *
 * ```
 * marked command = 0 · 1 · level u16 · the encoded command                       (integers are big-endian)
 * ```
 *
 * A version that does not support the level can't decode a marked command, so the command changes
 * nothing there. Without the mark, that version would ignore new fields, and would reach another
 * state than the servers that know them.
 *
 * The mark is unambiguous. No value in SchemaBinary begins with the byte 0. The entries that
 * declare a schema (`SchemaNotes.ts`) do, but their second byte is not 1.
 */
import { ofMachine, type Raised } from "../../../domain/Levels.ts"
import { isKeyed, withoutKey } from "../encoding/KeyEntries.ts"
import type { AddedCommands } from "../encoding/TypedForms.ts"
import type { Codec } from "../encoding/ValueCodec.ts"
import type { StateMachine } from "../interface/MachineService.ts"

const markBytes = 4

/**
 * Returns the feature level that a command needs, and its bytes without the level's mark and
 * without any idempotency key.
 */
export const read = (bytes: Uint8Array): { readonly level: number; readonly content: Uint8Array } => {
  const command = withoutKey(bytes)
  const level = command[0] === 0 && command[1] === 1 ? 256 * (command[2] ?? 0) + (command[3] ?? 0) : 0
  return { level, content: level === 0 ? command : command.subarray(markBytes) }
}

const marked = (content: Uint8Array, level: number): Uint8Array => {
  const bytes = new Uint8Array(markBytes + content.length)
  bytes.set([0, 1, level >> 8, level & 0xff])
  bytes.set(content, markBytes)
  return bytes
}

/**
 * Returns a codec that marks each command with the feature level that `levels` gives it. Decoding
 * throws for a command of a higher level than this program supports.
 */
export const marking = <C>(codec: Codec<C>, { levels = [] }: AddedCommands<C>): Codec<C> =>
  levels.length === 0 ? codec : {
    encode: (command) => {
      const content = codec.encode(command)
      const level = 1 + levels.findLastIndex((isAdded) => isAdded(command))
      return level === 0 ? content : marked(content, level)
    },
    decode: (bytes) => {
      // Only a `Machine` takes idempotency keys, and its codec removes the key before it calls this
      // one. So a key that arrives here was sent to another kind of machine.
      if (isKeyed(bytes)) throw new Error("this state machine takes no idempotency keys")
      const { content, level } = read(bytes)
      if (level > levels.length) throw new Error(`this program supports feature level ${levels.length}, not ${level}`)
      return codec.decode(content)
    }
  }

/** Returns the feature levels of a machine whose codec marks the added commands. */
export const of = <C>({ levels = [] }: AddedCommands<C>): Pick<StateMachine["Service"], "levels"> =>
  levels.length === 0 ? {} : {
    levels: { supported: levels.length, neededFor: (command) => read(command).level, risesOnDemand: true }
  }

const never = (): boolean => false

/** Returns a function that tells whether a command needs a higher level than `level`. */
export const isTooNew = (
  { levels }: StateMachine["Service"],
  level: Raised | undefined
): (command: Uint8Array) => boolean => {
  const inForce = ofMachine(level?.level)
  // If the level in force covers all that this program supports, no known command is too new.
  return levels === undefined || levels.supported <= inForce
    ? never
    : (command) => levels.neededFor(command) > inForce
}
