/**
 * Writes JSON of any depth. `JSON.stringify` overflows the stack after some thousand levels, but
 * `JSON.parse` reads any number of them.
 */
import { isLocal } from "../encoding/Reply.ts"
import { isPlain, NoJson, settled } from "./JsonDraft.ts"

/** An array or an object that is partly written: its closing bracket is still missing. */
interface Open {
  readonly value: object
  readonly parts: Iterator<readonly [key: string | number, part: unknown]>
  isEmpty: boolean
}

const isLeftOut = (value: unknown): boolean =>
  value === undefined || typeof value === "function" || typeof value === "symbol"

const stringifyWithoutStack = (root: unknown): string => {
  const pieces: Array<string> = []
  const open: Array<Open> = []
  const outer = new Set<object>()
  const write = (given: unknown): void => {
    const value = typeof given === "object" && given !== null ? settled(given) : undefined
    if (value === undefined || !isPlain(value)) return void pieces.push(JSON.stringify(value ?? given) ?? "null")
    if (outer.has(value)) throw new NoJson("the value contains itself, which JSON can't keep")
    outer.add(value)
    pieces.push(Array.isArray(value) ? "[" : "{")
    open.push({ value, parts: Array.isArray(value) ? value.entries() : Object.entries(value).values(), isEmpty: true })
  }
  write(root)
  for (let top = open.at(-1); top !== undefined; top = open.at(-1)) {
    const next = top.parts.next()
    if (next.done === true) {
      pieces.push(Array.isArray(top.value) ? "]" : "}")
      outer.delete(top.value)
      open.pop()
      continue
    }
    const [key, part] = next.value
    if (typeof key === "string" && isLeftOut(part)) continue
    pieces.push(`${top.isEmpty ? "" : ","}${typeof key === "string" ? `${JSON.stringify(key)}:` : ""}`)
    top.isEmpty = false
    write(part)
  }
  return pieces.join("")
}

/**
 * Returns the same text as `JSON.stringify` with an unlimited stack, or throws the same error. With
 * `settles`, it also accepts a value that still contains *drafts*, the proxies through which an
 * earlier command has changed the state (`JsonDraft.ts`). Below feature level 3, a command can
 * leave such a proxy in the state.
 */
export const stringify = (value: unknown, settles = false): string => {
  try {
    return JSON.stringify(value)
  } catch (error) {
    if (!settles && !isLocal(error)) throw error
    return stringifyWithoutStack(value)
  }
}

/** Returns the number of arrays and objects around the innermost part of a JSON value. */
export const depthOf = (value: unknown): number => {
  let depth = 0
  for (let level = [value];; depth++) {
    const nested = level.filter((part) => typeof part === "object" && part !== null)
    if (nested.length === 0) return depth
    level = nested.flatMap((part) => Object.values(part))
  }
}
