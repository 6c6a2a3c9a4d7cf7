/**
 * Lets a function edit an immutable JSON value with ordinary assignments. The function gets a
 * *draft*: a proxy that copies only the parts that are changed. *Finishing* the draft gives the new
 * value as plain JSON.
 */
import { propertiesOf } from "../../../support/Properties.ts"
import { Pace } from "../../scheduling/SlicedWork.ts"
import * as InheritedFunctions from "./InheritedFunctions.ts"

/**
 * The error for a value, or a part of one, that JSON can't represent. `message` begins with the
 * path of the part.
 */
export class NoJson extends TypeError {}

/**
 * A generator that finishes one object. It yields each nested object, and gets back that object's
 * finished form. Recursion would overflow the stack for a long chain of objects.
 */
type Finishing = Generator<readonly [part: object, path: string], object, object>

const drafts = new WeakMap<object, Changes>()

const isObject = (value: unknown): value is object => typeof value === "object" && value !== null

/** Returns true for arrays and objects without a class, also from another realm. */
export const isPlain = (value: object): boolean => {
  const prototype: unknown = Object.getPrototypeOf(value)
  return Array.isArray(value) || prototype === null || Object.getPrototypeOf(prototype) === null
}

const describe = (value: unknown): string => {
  if (typeof value === "function") return "a function"
  return isObject(value) ? `an object of the class ${propertiesOf(value.constructor).name}` : String(value)
}

/** Returns the error for a part of a value that JSON would change. */
export const noJson = (path: string, value: unknown): NoJson =>
  new NoJson(`${path} is ${describe(value)}, which JSON can't keep: use text, numbers, arrays and plain objects`)

const hasParts = (value: unknown): value is object => isObject(value) && (drafts.has(value) || isPlain(value))

const finishLeaf = (value: unknown, path: string): unknown => {
  // Adding 0 turns -0 into 0, as JSON does.
  if (typeof value === "number" && Number.isFinite(value)) return value + 0
  if (value === null || typeof value === "string" || typeof value === "boolean") return value
  throw noJson(path, value)
}

const data = (value: unknown): PropertyDescriptor => ({ value, writable: true, enumerable: true, configurable: true })

/** Finishes each item that isn't the same as in `base`. */
function* finishArray(items: ReadonlyArray<unknown>, base: ReadonlyArray<unknown>, path: string): Finishing {
  const finished: Array<unknown> = []
  for (let i = 0; i < items.length; i++) {
    const item = items[i]
    if (isObject(item) && item === base[i]) finished.push(item)
    else finished.push(hasParts(item) ? yield [item, `${path}[${i}]`] : finishLeaf(item, `${path}[${i}]`))
  }
  return finished
}

function* finishObject(value: object, path: string): Finishing {
  const entries: Array<readonly [string, unknown]> = []
  for (const [key, item] of Object.entries(value)) {
    if (item === undefined) continue
    entries.push([key, hasParts(item) ? yield [item, `${path}.${key}`] : finishLeaf(item, `${path}.${key}`)])
  }
  return Object.fromEntries(entries)
}

/** Finishes the properties that may have changed, and leaves the others, which can be many. */
function* finishSome(value: object, keys: ReadonlySet<string | symbol>, path: string): Finishing {
  for (const key of keys) {
    const part: unknown = typeof key === "string" && Object.hasOwn(value, key) ? Reflect.get(value, key) : undefined
    const place = `${path}.${String(key)}`
    if (part === undefined) Reflect.deleteProperty(value, key)
    else Reflect.defineProperty(value, key, data(hasParts(part) ? yield [part, place] : finishLeaf(part, place)))
  }
  return value
}

const begin = (value: object, path: string): Finishing =>
  drafts.get(value)?.finish(path) ?? (Array.isArray(value) ? finishArray(value, [], path) : finishObject(value, path))

/**
 * Returns a value as a round trip through JSON would: without properties that are `undefined`.
 * Throws `NoJson` if JSON would change more than that. `undefined` stays as it is.
 */
export const finish = (value: unknown, name: string): unknown => {
  if (!hasParts(value)) return value === undefined ? undefined : finishLeaf(value, name)
  const outer = new Set([value])
  const open = [{ value, finishing: begin(value, name) }]
  let finished = value
  for (let top = open.at(-1); top !== undefined; top = open.at(-1)) {
    const step = top.finishing.next(finished)
    if (step.done === true) {
      finished = step.value
      outer.delete(top.value)
      open.pop()
      continue
    }
    const [part, path] = step.value
    if (outer.has(part)) throw new NoJson(`${path} contains itself, which JSON can't keep`)
    outer.add(part)
    open.push({ value: part, finishing: begin(part, path) })
  }
  return finished
}

function* partsOf(value: object, path: string): Generator<readonly [part: unknown, path: string], void> {
  if (Array.isArray(value)) {
    for (const [i, item] of value.entries()) yield [item, `${path}[${i}]`]
    return
  }
  for (const key of Object.keys(value)) {
    const part: unknown = Reflect.get(value, key)
    if (part !== undefined) yield [part, `${path}.${key}`]
  }
}

/**
 * Checks a whole state, and throws like `finish`. It makes no copy, and yields regularly so that
 * the server can do other work.
 */
export function* checking(value: object, name: string): Generator<void, void> {
  if (!isPlain(value)) throw noJson(name, value)
  const pace = new Pace()
  const outer = new Set([value])
  const open = [{ value, parts: partsOf(value, name) }]
  for (let top = open.at(-1); top !== undefined; top = open.at(-1)) {
    if (pace.isDue()) yield
    const step = top.parts.next()
    if (step.done === true) {
      outer.delete(top.value)
      open.pop()
      continue
    }
    const [part, path] = step.value
    if (!hasParts(part)) finishLeaf(part, path)
    else if (outer.has(part)) throw new NoJson(`${path} contains itself, which JSON can't keep`)
    else {
      outer.add(part)
      open.push({ value: part, parts: partsOf(part, path) })
    }
  }
}

/** If `value` is a finished draft, returns its plain JSON. Returns any other object unchanged. */
export const settled = (value: object): object => drafts.get(value)?.finished ?? value

/**
 * `console.log` bypasses a proxy, and would print its target, which may still be empty. So an empty
 * target has one of these prototypes, which fill it first.
 */
const filling = (prototype: object): object =>
  Object.create(prototype, {
    [Symbol.for("nodejs.util.inspect.custom")]: data(function(this: object): object {
      const changes = drafts.get(this)
      if (changes?.finished === undefined) changes?.copy()
      return changes?.finished ?? this
    })
  })
const ofEmptyObject = filling(Object.prototype)
const ofEmptyArray = filling(Array.prototype)

/** Returns the prototype that a handler sees. */
const prototypeOf = (own: object): object | null => {
  const prototype: object | null = Object.getPrototypeOf(own)
  return prototype === ofEmptyObject || prototype === ofEmptyArray ? Object.getPrototypeOf(prototype) : prototype
}

/** Copies plain JSON. For many properties, this is three times as fast as `Object.assign`. */
const fill = (own: object, base: object): void => {
  if (Array.isArray(own) && Array.isArray(base)) {
    for (const item of base) own.push(item)
    return
  }
  const to = own as Record<string, unknown>
  const from = propertiesOf(base)
  for (const key of Object.keys(from)) {
    // An assignment to `__proto__` would set the prototype.
    if (key === "__proto__") Reflect.defineProperty(to, key, data(from[key]))
    else to[key] = from[key]
  }
}

/** The changes of one object or array. A draft is a proxy that forwards to this class. */
class Changes {
  /**
   * The draft's own copy of the object. It stays empty as long as the function only reads single
   * properties. Any other operation first copies all properties into it.
   */
  readonly own: object
  finished: object | undefined
  readonly #base: object
  readonly #isLegacy: boolean
  #isCopied = false
  /**
   * True after the draft was passed to `Object.defineProperty`, which can make properties
   * read-only. `finish` must then build a new object instead of updating `own`.
   */
  #mayBeFixed = false
  /** The drafts of parts that were read. */
  readonly #parts = new Map<string, object>()
  /** The properties that may differ from those of `#base`. */
  readonly #touched = new Set<string | symbol>()

  constructor(base: object, isLegacy: boolean) {
    this.#base = base
    this.#isLegacy = isLegacy
    this.own = Array.isArray(base) ? Object.setPrototypeOf([], ofEmptyArray) : Object.create(ofEmptyObject)
  }

  /** The object that holds the current properties: `own` once it is filled, and `#base` before. */
  get holder(): object {
    return this.#isCopied ? this.own : this.#base
  }

  /** Returns true for the length of an array, which is not an ordinary property. */
  isLength(key: string | symbol): boolean {
    return key === "length" && (this.#isLegacy || Array.isArray(this.own))
  }

  /**
   * Implements `in`. States use objects as maps, so inherited names such as `constructor` don't
   * count, except in arrays and in drafts with the behavior of old feature levels (see `make`).
   */
  has(key: string | symbol): boolean {
    return this.#isLegacy || Array.isArray(this.own) ? Reflect.has(this.holder, key) : Object.hasOwn(this.holder, key)
  }

  put(key: string | symbol, descriptor: PropertyDescriptor): boolean {
    const own = this.copy()
    if (typeof key === "string" || !this.#isLegacy) this.#touched.add(key)
    return Reflect.defineProperty(own, key, descriptor)
  }

  define(key: string | symbol, descriptor: PropertyDescriptor): boolean {
    this.#mayBeFixed = !this.#isLegacy
    return this.put(key, descriptor)
  }

  copy(): object {
    const own = this.own
    const base = this.#base
    if (this.finished !== undefined) throw new TypeError("the state can't change after its command has ended")
    if (this.#isCopied) return own
    this.#isCopied = true
    Object.setPrototypeOf(own, prototypeOf(own))
    if (this.#isLegacy) {
      Object.assign(own, base)
      if (Object.hasOwn(base, "__proto__")) this.put("__proto__", data(Reflect.get(base, "__proto__")))
    } else fill(own, base)
    for (const [key, part] of this.#parts) this.put(key, data(part))
    return own
  }

  read(key: string | symbol): unknown {
    const { holder } = this
    if (!Object.hasOwn(holder, key)) return key === "__proto__" ? undefined : this.#inherited(key)
    const value: unknown = Reflect.get(holder, key)
    if (typeof key === "symbol" || !isObject(value) || Reflect.get(this.#base, key) !== value) return value
    const part = this.#parts.get(key) ?? make(value, this.#isLegacy)
    this.#parts.set(key, part)
    if (this.#isCopied) this.put(key, data(part))
    return part
  }

  #inherited(key: string | symbol): unknown {
    const value: unknown = Reflect.get(this.holder, key)
    const isGuarded = typeof value === "function" && !this.#isLegacy && !Array.isArray(this.own)
    if (isGuarded) InheritedFunctions.lend(String(key), value)
    return value
  }

  /** Returns the changed value, or `#base` if nothing has changed. */
  *finish(path: string): Finishing {
    if (this.finished !== undefined) return this.finished
    const base = this.#base
    let isSame = !this.#isCopied
    for (const [key, part] of this.#parts) {
      if (!isSame) break
      isSame = (yield [part, `${path}.${key}`]) === Reflect.get(base, key)
    }
    if (isSame) return this.finished = base
    const own = this.copy()
    return this.finished = yield* Array.isArray(own) && Array.isArray(base)
      ? finishArray(own, base, path)
      : this.#mayBeFixed
      ? finishObject(own, path)
      : finishSome(own, this.#touched, path)
  }
}

/**
 * Returns a draft of `base`, which must be plain JSON as `finish` returns it. The draft is valid
 * until it is finished.
 *
 * A legacy draft behaves as drafts did below feature level 3, including their bugs, so that old log
 * entries give the same results. It does not check a property named `length`, makes the value of
 * `__proto__` the prototype, keeps symbols, and answers `in` with true for the names of
 * `Object.prototype`.
 */
export const make = (base: object, isLegacy = false): object => {
  const changes = new Changes(base, isLegacy)
  const draft = new Proxy(changes.own, {
    get: (_, key) => changes.read(key),
    has: (_, key) => changes.has(key),
    getOwnPropertyDescriptor: (own, key) => {
      // A proxy must report an array's `length` as its target `own` has it, so make the copy first.
      if (changes.isLength(key)) return Reflect.getOwnPropertyDescriptor(changes.copy(), key)
      if (changes.holder !== own) return Object.hasOwn(base, key) ? data(changes.read(key)) : undefined
      changes.read(key)
      return Reflect.getOwnPropertyDescriptor(own, key)
    },
    ownKeys: () => Reflect.ownKeys(changes.copy()),
    set: (_, key, value) =>
      changes.isLength(key) ? Reflect.set(changes.copy(), key, value) : changes.put(key, data(value)),
    defineProperty: (_, key, descriptor) => changes.define(key, descriptor),
    deleteProperty: (_, key) => Reflect.deleteProperty(changes.copy(), key),
    getPrototypeOf: prototypeOf,
    // Refuse a new prototype, because a snapshot wouldn't keep it.
    setPrototypeOf: (own, prototype) => isLegacy && Reflect.setPrototypeOf(own, prototype),
    preventExtensions: () => false
  })
  drafts.set(draft, changes)
  return draft
}
