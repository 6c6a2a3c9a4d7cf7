/**
 * Lets a command that imports a user's module notice that the module starts a server. The guard is
 * global, because the module has its own copy of Titan.
 */
const key = Symbol.for("titan/StartGuard")

/** From now on, calls `refuse` before a server of this process opens a port or a directory. */
export const install = (refuse: () => never): void => void Reflect.set(globalThis, key, refuse)

export const check = (): void => {
  const refuse: unknown = Reflect.get(globalThis, key)
  if (typeof refuse === "function") refuse()
}
