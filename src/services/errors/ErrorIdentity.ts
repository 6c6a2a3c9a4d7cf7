/**
 * Makes `instanceof` recognize the errors of another copy of Titan. `titan-raft/promise` is a
 * bundle with its own classes, and a program may test an error from that bundle against a class
 * from `titan-raft`.
 */

type ErrorClass = abstract new(...args: never) => Error

const inherits = Function.prototype[Symbol.hasInstance]

const shared = new Map<string, ErrorClass>()

/** Returns the name that `share` has registered for the class with this prototype, if any. */
export const nameOf = (prototype: object): string | undefined =>
  Object.getOwnPropertySymbols(prototype).map(Symbol.keyFor).find((name) => shared.has(name ?? ""))

export const classOf = (name: string): ErrorClass | undefined => shared.get(name)

/**
 * Makes `instanceof` of each class accept errors of the class with the same name in any copy of
 * Titan.
 */
export const share = (classes: Readonly<Record<string, ErrorClass>>): void => {
  for (const [name, errorClass] of Object.entries(classes)) {
    shared.set(`titan-raft/${name}`, errorClass)
    const mark = Symbol.for(`titan-raft/${name}`)
    Object.defineProperty(errorClass.prototype, mark, { value: true })
    Object.defineProperty(errorClass, Symbol.hasInstance, {
      value(this: unknown, value: unknown): boolean {
        // A subclass inherits this function. Use the ordinary `instanceof` for it, or every error
        // of the parent class would count as an instance of the subclass.
        if (this !== errorClass) return inherits.call(this, value)
        return typeof value === "object" && value !== null && mark in value
      }
    })
  }
}
