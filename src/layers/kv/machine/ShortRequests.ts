/**
 * Executes the most frequent requests directly from their bytes: the puts and gets of Titan 0.1.0's
 * protocol, in their compact encoding (`fast-path/Wire.ts`). That takes half as long as decoding
 * them first. `TextRequests.ts` executes the other requests of that protocol, including any put or
 * get that fails the quick validity checks here.
 */
import type { LogIndex } from "../../../domain/Entry.ts"
import { readU16 } from "../../wire/Bytes.ts"
import type { Answer } from "../fast-path/Protocol.ts"
import { keyBytesMax, valueBytesMax } from "../model/Limits.ts"
import * as ByteKeys from "../store/ByteKeys.ts"
import type { State } from "../store/State.ts"
import { write } from "../store/Transactions.ts"
import { toAnswer } from "./TextRequests.ts"

/** The first byte of a compact put or get. The next two constants say where their keys begin. */
const short = 1
const putKeyAt = 3
const getKeyAt = 1

/** Only ASCII keys take the fast path, because any other key may be invalid UTF-8. */
const isAscii = (bytes: Uint8Array, from: number, to: number): boolean => {
  for (let i = from; i < to; i++) if ((bytes[i] ?? 0) > 0x7f) return false
  return true
}

const keyEndOf = (put: Uint8Array): number => putKeyAt + readU16(put, 1)

/** Returns true for a compact put with a valid key and value. */
export const isPut = (command: Uint8Array): boolean => {
  if (command[0] !== short || command.length < putKeyAt) return false
  const end = keyEndOf(command)
  const keyBytes = end - putKeyAt
  return keyBytes > 0 && keyBytes <= keyBytesMax && end <= command.length
    && command.length - end <= valueBytesMax && isAscii(command, putKeyAt, end)
}

/** Applies a command for which `isPut` is true. `index` is the index of its log entry. */
export const applyPut = (state: State, command: Uint8Array, index: LogIndex): void => {
  const end = keyEndOf(command)
  const { keys } = state
  const key = keys.findBytes(command, putKeyAt, end) ?? ByteKeys.ofBytes(command.subarray(putKeyAt, end))
  write(state, key, keys.get(key), command.subarray(end), index)
}

/** Returns `undefined` if the query is not a compact get with an ASCII key. */
export const answerGet = (state: State, query: Uint8Array): Answer | undefined => {
  if (query[0] !== short || !isAscii(query, getKeyAt, query.length)) return undefined
  const key = state.keys.findBytes(query, getKeyAt, query.length)
  return toAnswer(state, key === undefined ? undefined : state.keys.get(key))
}
