/**
 * Keeps a state machine from writing to the functions that every object inherits.
 *
 * For the name "constructor", `state.users[name] ??= {}` gives the global `Object`. No snapshot
 * would contain a write to that function, and overwriting a field such as `Object.entries` breaks
 * the whole process.
 */

interface Lent {
  readonly name: string
  readonly before: ReadonlyMap<string | symbol, PropertyDescriptor | undefined>
}

/**
 * The inherited functions that the running command or query has read, each with the properties that
 * it had when it was first read.
 */
let lent: Map<object, Lent> | undefined

/**
 * Remembers the properties of an inherited function, so that `guard` can restore them. The proxy
 * around the state (`JsonDraft.ts`) calls this when a handler reads the function as `name`.
 */
export const lend = (name: string, inherited: object): void => {
  if (lent === undefined || lent.has(inherited)) return
  const keys = Reflect.ownKeys(inherited)
  const before = new Map(keys.map((key) => [key, Reflect.getOwnPropertyDescriptor(inherited, key)]))
  lent.set(inherited, { name, before })
}

/**
 * Restores a function's properties, and returns true if any had changed. Uses no function of
 * `Object`, because the machine may have overwritten those.
 */
const restore = (inherited: object, { before }: Lent): boolean => {
  const changed = [...new Set([...Reflect.ownKeys(inherited), ...before.keys()])].filter((key) => {
    const old = before.get(key)
    const now = Reflect.getOwnPropertyDescriptor(inherited, key)
    // Unlike `===`, `includes` finds NaN.
    return old === undefined || now === undefined || ![old.value].includes(now.value)
  })
  for (const key of changed) {
    const old = before.get(key)
    if (old === undefined) Reflect.deleteProperty(inherited, key)
    else Reflect.defineProperty(inherited, key, old)
  }
  return changed.length > 0
}

const restoreAll = (all: ReadonlyMap<object, Lent>): void => {
  let name: string | undefined
  for (const [inherited, one] of all) if (restore(inherited, one)) name = one.name
  if (name === undefined) return
  throw new TypeError(
    `the state has no property "${name}", so a write went to the function that all objects inherit ` +
      "under this name. Check keys from users with Object.hasOwn"
  )
}

/** Runs a command or a query. If it has changed an inherited function, undoes that and throws. */
export const guard = <A>(run: () => A): A => {
  const all = lent = new Map<object, Lent>()
  try {
    return run()
  } finally {
    lent = undefined
    restoreAll(all)
  }
}
