/**
 * Values that the user has begun to edit. They are kept until the page is closed, so that the user
 * doesn't lose them by selecting another key or another part of the dashboard.
 */
import type { Key } from "../state/KeyNames.ts"
import { ofEditor, toEditor } from "./EditedText.ts"
import { decode, formatsOf, ofHex, toHex } from "./Formats.ts"
import type { StoredKey } from "./StoreRequests.ts"
import type { Outcome } from "./Writes.ts"

/** The progress of saving a draft, or why it was not saved. */
export type State = Outcome | { readonly _tag: "Idle" | "Sending" | "Unknown" }

export interface Draft {
  /**
   * The stored key as the user has seen it, or `undefined` for a new key. Saving succeeds only if
   * the key has not changed since.
   */
  readonly seen: StoredKey | undefined
  /**
   * The text before the user's edits. It keeps its original line breaks, whereas `text` has only
   * `\n`.
   */
  readonly original: string
  readonly text: string
  readonly isHex: boolean
  /** The value is too long for an editor, so only a file can replace it. */
  readonly isLong: boolean
  /** True once the user has typed, chosen a file or restored an earlier version. */
  readonly isChanged: boolean
  readonly state: State
  /** A file that is stored instead of `text`. */
  readonly file?: { readonly name: string; readonly bytes: Uint8Array<ArrayBuffer> }
}

/**
 * The largest values that can be edited as text and as hex, because an editor with more would block
 * the page. A larger value can only be replaced by a file.
 */
const textBytesMax = 256 << 10
const hexBytesMax = 32 << 10

const encoder = new TextEncoder()

/**
 * Returns a new draft for the key `seen`. The draft starts with the key's value, or with `other` if
 * that is given, as when the user restores an earlier version.
 */
export const begin = (seen: StoredKey | undefined, other?: Uint8Array<ArrayBuffer>): Draft => {
  const value = other ?? seen?.value ?? new Uint8Array()
  const text = decode(value)
  const isHex = text === undefined || formatsOf(text)[0] === "hex"
  const draft = { seen, isHex, isChanged: other !== undefined, state: { _tag: "Idle" } } as const
  if (value.length > (isHex ? hexBytesMax : textBytesMax)) {
    const file = other === undefined ? {} : { file: { name: "the chosen version", bytes: other } }
    return { ...draft, ...file, original: "", text: "", isLong: true }
  }
  const original = isHex ? toHex(value) : text
  return { ...draft, original, text: isHex ? original : toEditor(original), isLong: false }
}

/**
 * Returns the value to store. Returns `undefined` if the user has typed invalid hex, or has not yet
 * chosen a file for a long value.
 */
export const bytesOf = ({ file, isHex, isLong, original, text }: Draft): Uint8Array<ArrayBuffer> | undefined => {
  if (file !== undefined) return file.bytes
  if (isLong) return undefined
  return isHex ? ofHex(text) : encoder.encode(ofEditor(original, text))
}

/** Returns true while the outcome of saving the draft is not known. The editor is locked then. */
export const isBusy = ({ state }: Draft): boolean => state._tag === "Sending" || state._tag === "Unknown"

const all = new Map<Key, Draft>()
const listeners = new Set<() => void>()

export const drafts: ReadonlyMap<Key, Draft> = all

/** Replaces the draft of a key, or discards it. */
export const setDraft = (key: Key, draft: Draft | undefined): void => {
  if (draft === undefined) all.delete(key)
  else all.set(key, draft)
  for (const listener of listeners) listener()
}

/** Calls `listener` after each change of a draft, until the returned function is called. */
export const listenToDrafts = (listener: () => void): () => void => {
  listeners.add(listener)
  return () => void listeners.delete(listener)
}
