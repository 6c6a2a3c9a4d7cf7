/**
 * Makes services safe to copy if a program has implemented them as a class. A spread such as
 * `{ ...service }` would lose the methods of the class, and a method that is called on its own
 * would lose its `this`.
 */
import * as Effect from "effect/Effect"

/** Returns the names of all members, also of those that belong to a class. */
const namesOf = (service: object): ReadonlySet<string | symbol> => {
  const names = new Set<string | symbol>()
  let holder: object | null = service
  while (holder !== null && holder !== Object.prototype) {
    for (const name of Reflect.ownKeys(holder)) names.add(name)
    holder = Object.getPrototypeOf(holder)
  }
  names.delete("constructor")
  return names
}

/**
 * Returns a service that can be copied by a spread, and whose functions can be called alone. A
 * plain object is returned as it is.
 */
export const bound = <S extends object>(service: S): S => {
  const prototype: unknown = Object.getPrototypeOf(service)
  if (prototype === null || prototype === Object.prototype) return service
  const copy = {}
  for (const name of namesOf(service)) {
    const read = (): unknown => Reflect.get(service, name)
    const member = read()
    const isMethod = typeof member === "function" && !Object.hasOwn(service, name)
    Object.defineProperty(copy, name, {
      enumerable: true,
      ...(isMethod
        ? { value: member.bind(service) }
        // Read the member again on each run, because a getter can return another effect each time.
        : Effect.isEffect(member)
        ? { value: Effect.suspend(() => read() as typeof member) }
        : { get: read })
    })
  }
  return copy as S
}

/**
 * Returns a copy of a service whose methods and effects still run on the original. Unlike `bound`,
 * it also does so for a plain object. After a mere spread, `this` would be the copy, so the methods
 * would change the copy's fields instead. The copy's functions are new objects, so `===` with the
 * original functions is false.
 */
export const attached = <S extends object>(given: S): S => {
  const service = bound(given)
  const copy = { ...service }
  for (const [name, member] of Object.entries(copy)) {
    if (Effect.isEffect(member)) {
      Reflect.set(
        copy,
        name,
        Effect.suspend(() => Reflect.get(service, name) as typeof member)
      )
    } else if (typeof member === "function") Reflect.set(copy, name, member.bind(service))
  }
  return copy
}
