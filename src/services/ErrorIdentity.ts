/**
 * Makes `instanceof` recognize the errors of another copy of Titan. `titan-raft/promise` is a
 * bundle with its own classes, and a program may check its errors with those of `titan-raft`.
 */

type ErrorClass = abstract new(...args: never) => Error

const inherits = Function.prototype[Symbol.hasInstance]

/** Gives each class one identity in all copies, by its name. */
export const share = (classes: Readonly<Record<string, ErrorClass>>): void => {
  for (const [name, errorClass] of Object.entries(classes)) {
    const mark = Symbol.for(`titan-raft/${name}`)
    Object.defineProperty(errorClass.prototype, mark, { value: true })
    Object.defineProperty(errorClass, Symbol.hasInstance, {
      value(this: unknown, value: unknown): boolean {
        // A subclass inherits this function, but not every error of its parent belongs to it.
        if (this !== errorClass) return inherits.call(this, value)
        return typeof value === "object" && value !== null && mark in value
      }
    })
  }
}
