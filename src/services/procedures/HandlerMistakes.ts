/**
 * Makes TypeScript's error for a handler with a wrong type begin with the cause. Otherwise, the
 * compiler first prints the whole types of the handler, of its `Result` and of the transition,
 * several times over.
 *
 * Only the compiler's error for a missing property begins with a text that a library can choose:
 * the property's name. So each cause is written as the name of a property, and the types require a
 * wrong handler to have that property.
 */
import type * as Result from "effect/Result"
import type { Applied } from "../StateMachine.ts"
import type { Handlers } from "./Handlers.ts"
import type { Procedure, Request } from "./Procedures.ts"

/**
 * The base of the types that name a mistake. They must be function types, because only then does
 * the compiler name the property that a handler lacks. The first signature makes this type a valid
 * handler, and the second keeps the compiler from comparing return types.
 */
export interface Callable {
  (...args: ReadonlyArray<unknown>): never
  (...args: never): unknown
}

export interface NoResult extends Callable {
  readonly "a handler must return Result.succeed or Result.fail": never
}

export interface NoState extends Callable {
  readonly "a command must succeed with { state, result }": never
}

export interface WrongResult<Where> extends Callable {
  readonly "the result does not fit the success of the procedure": Where
}

export interface WrongState<Where> extends Callable {
  readonly "the state does not fit its schema": Where
}

export interface WrongEvent<Where> extends Callable {
  readonly "an event does not fit the schema event of the machine": Where
}

export interface WrongTimer extends Callable {
  readonly "a timer needs atMs, and a command of this machine with its _tag and payload": never
}

export interface WrongError<Found> extends Callable {
  readonly "the procedure does not declare this error": Found
}

type Field<T, Key> = T extends unknown ? Key extends keyof T ? T[Key] : undefined : never

type Fields = Readonly<Record<string, unknown>>

/**
 * Describes where `Found` differs from `Expected`. `Depth` loses one dot at each level, which ends
 * the search in recursive types.
 */
type Difference<Found, Expected, Path extends string, Depth extends string = "..."> = [Found] extends [Expected] ? never
  : Depth extends `.${infer Deeper}`
    ? [Found, Expected] extends [ReadonlyArray<infer Item>, ReadonlyArray<infer ExpectedItem>]
      ? Or<Difference<Item, ExpectedItem, `${Path}[]`, Deeper>, { at: Path; found: Found; expected: Expected }>
    : [Found | Expected] extends [Fields] ? Or<
        {
          [Key in keyof Expected & string]: Difference<Field<Found, Key>, Expected[Key], `${Path}.${Key}`, Deeper>
        }[keyof Expected & string],
        { at: Path; found: Found; expected: Expected }
      >
    : { at: Path; found: Found; expected: Expected }
  : { at: Path; found: Found; expected: Expected }

type Or<First, Second> = [First] extends [never] ? Second : First

type OfResult<Found, Expected> = [Found] extends [Expected] ? never : WrongResult<Difference<Found, Expected, "result">>

type OfTransition<T, S, A, C, E> = [T] extends [never] ? never
  : [T] extends [{ readonly state: unknown }]
    ? [Field<T, "timers">] extends [Applied<S, C, A>["timers"]]
      ? [T["state"]] extends [S]
        ? [Field<T, "events">] extends [ReadonlyArray<E> | undefined] ? OfResult<Field<T, "result">, A>
        : WrongEvent<Difference<NonNullable<Field<T, "events">>, ReadonlyArray<E>, "events">>
      : WrongState<Difference<T["state"], S, "state">>
    : WrongTimer
  : NoState

type Success<R> = R extends Result.Success<infer A, unknown> ? A : never
type Failure<R> = R extends Result.Failure<unknown, infer E> ? E : never

/**
 * The first mistake in `R`, the return type of the handler of `P`. It is `never` if `R` is correct.
 */
type OfOutcome<R, P extends Procedure, S, C extends Procedure, E> = [R] extends [Result.Result<unknown, unknown>]
  ? [Failure<R>] extends [P["errorSchema"]["Type"]]
    ? P["_tag"] extends C["_tag"] ? OfTransition<Success<R>, S, P["successSchema"]["Type"], Request<C>, E>
    : OfResult<Success<R>, P["successSchema"]["Type"]>
  : WrongError<Exclude<Failure<R>, P["errorSchema"]["Type"]>>
  : NoResult

type OfHandler<Given, P extends Procedure, S, C extends Procedure, E> = P extends unknown
  ? Given extends { readonly [Tag in P["_tag"]]: (...args: never) => infer R } ? OfOutcome<R, P, S, C, E>
  : never
  : never

/**
 * Like `Handlers`, but requires each wrong handler to have the property that describes its mistake.
 */
export type Explained<Given, S, C extends Procedure, Q extends Procedure, E> =
  // The compiler infers `Given` from this branch, even while some handlers have no types yet.
  unknown extends Given ? { [Tag in keyof Given]: Given[Tag] } & Handlers<S, C, Q, E>
    : [OfHandler<Given, C | Q, S, C, E>] extends [never] ? Handlers<S, C, Q, E>
    : {
      readonly [Tag in keyof Handlers<S, C, Q, E>]: Or<
        OfHandler<Given, Extract<C | Q, { readonly _tag: Tag }>, S, C, E>,
        Handlers<S, C, Q, E>[Tag]
      >
    }

/**
 * The type of a function that takes the handlers of a machine. The last overload only determines
 * the error message. Correct handlers match the first overload, so the last can neither slow their
 * type check nor refuse them.
 *
 * The first overload is repeated to make four. With at least four overloads, TypeScript 5 prints
 * only the error of the last one; with fewer, it prints the errors of all.
 */
export interface TakesHandlers<S, C extends Procedure, Q extends Procedure, E, Implementation> {
  <_Given>(handlers: Handlers<S, C, Q, E>): Implementation
  <_Given>(handlers: Handlers<S, C, Q, E>): Implementation
  <_Given>(handlers: Handlers<S, C, Q, E>): Implementation
  <Given>(handlers: Explained<Given, S, C, Q, E>): Implementation
}
