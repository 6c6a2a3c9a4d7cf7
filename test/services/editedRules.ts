/** Generates a shop, and a release that edits one of its checks, filters, types or handlers. */
import * as Result from "effect/Result"
import * as Rpc from "effect/rpc/Rpc"
import * as Schema from "effect/Schema"
import * as Machine from "../../src/services/Machine.ts"
import type { Draws } from "../../src/testing/Draws.ts"

/** The schemas that may repeat a field of a command, with its checks. */
const places = ["result", "event", "timer", "state", "answer"] as const
type Place = typeof places[number]

type Value = number | string
type ValueSchema = Schema.Codec<Value>

/** Edits change the checks and the type of `cents`, and the filter of `mail`. */
interface Values {
  readonly cents: Value
  readonly mail: string
}

export interface Order extends Values {
  readonly id: number
  readonly isRush: boolean
}

interface Rules {
  readonly cents: ValueSchema
  readonly mail: Schema.Codec<string>
  readonly levels?: ReadonlyArray<(command: Partial<Order>) => boolean>
  /** Returns the fields that the handler computes for the state. */
  readonly price: (order: Order) => { readonly fee: number; readonly points?: number }
  readonly hasPoints?: boolean
}

export interface Edit {
  readonly name: string
  readonly before?: Partial<Rules>
  readonly after: Partial<Rules>
  /** The seed chooses these unless the edit names them. */
  readonly sharing?: ReadonlyArray<Place>
  /** True if the manual lets the author deploy the edit without a new version. */
  readonly isAllowed?: boolean
  /** Returns true for the commands that a changed handler treats differently. */
  readonly shows?: (command: Command) => boolean
}

const atMost = (most: number) => ({ cents: Schema.Int.check(Schema.isLessThanOrEqualTo(most)) })
const matching = (pattern: RegExp) => ({
  mail: Schema.String.check(Schema.makeFilter((mail: string) => pattern.test(mail)))
})

const usual: Rules = { ...atMost(1000), ...matching(/@.+\./), price: () => ({ fee: 1 }) }
const anyHost = matching(/@/)
const whole = { cents: Schema.Int }

const isOrder = ({ _tag }: Command): boolean => _tag === "Place"

const filterEdits = [[], ...places.map((place) => [place]), places].flatMap((sharing): Array<Edit> => {
  const shared = sharing.length === 0 ? "" : ` shared with ${sharing.length === 1 ? `the ${sharing[0]}` : "all"}`
  return [
    { name: `a looser filter${shared}`, after: anyHost, sharing },
    { name: `a stricter filter${shared}`, before: anyHost, after: {}, sharing }
  ]
})

export const edits: ReadonlyArray<Edit> = [
  { name: "a looser check", after: atMost(5000) },
  { name: "a stricter check", before: atMost(5000), after: {} },
  {
    name: "a looser check with levels",
    after: { ...atMost(5000), levels: [({ cents }) => Number(cents) > 1000] },
    isAllowed: true
  },
  {
    name: "a stricter check with levels",
    before: atMost(5000),
    after: { levels: [({ isRush }) => isRush === true] }
  },
  ...filterEdits,
  { name: "Int to Number", before: whole, after: { cents: Schema.Number }, sharing: [], isAllowed: true },
  { name: "a shared Int to Number", before: whole, after: { cents: Schema.Number } },
  { name: "Number to Int", before: { cents: Schema.Number }, after: whole },
  { name: "Int to String", before: whole, after: { cents: Schema.String } },
  { name: "a changed rule", after: { price: () => ({ fee: 2 }) }, shows: isOrder },
  { name: "a filled new field", after: { price: () => ({ fee: 1, points: 5 }), hasPoints: true }, shows: isOrder },
  {
    name: "a changed rule for rare commands",
    after: { price: ({ isRush }) => ({ fee: isRush ? 2 : 1 }) },
    shows: (command) => command._tag === "Place" && command.isRush
  }
]

export type Command = ({ readonly _tag: "Place" } & Order) | { readonly _tag: "Ship"; readonly id: number }

const allCents: ReadonlyArray<Value> = [7, 900, 3000, 2.5, "7"]
const allMails = ["ada@example.org", "bob@example.org", "cy@intranet"]

/** Returns a command that the release's own client can send. */
export const drawCommand = (draws: Draws, { rules }: Release, id: number): Command =>
  draws.happens(0.3) ? { _tag: "Ship", id } : {
    _tag: "Place",
    id,
    cents: draws.pick(allCents.filter(Schema.is(rules.cents))),
    mail: draws.pick(allMails.filter(Schema.is(rules.mail))),
    isRush: draws.happens(0.02)
  }

/** Has each command that the handlers have seen. The reminder of a shipment has the negated id. */
interface Entry extends Values {
  readonly id: number
}

type State = ReadonlyArray<Entry>

export type Program = Machine.Implementation<unknown, State, Machine.Procedure, Machine.Procedure, object>

/** Replaces the values that the rules refuse, as the conversions of an author would. */
const fitting = ({ cents, mail }: Rules) => <A extends Partial<Values>>(old: A): A =>
  old.mail === undefined ? old : {
    ...old,
    cents: [old.cents, ...allCents].find(Schema.is(cents)),
    mail: [old.mail, ...allMails].find(Schema.is(mail))
  }

const programOf = (rules: Rules, sharing: ReadonlyArray<Place>, relation: object = {}): Program => {
  const id = Schema.Int
  const checked = { cents: rules.cents, mail: rules.mail }
  const unchecked = { cents: Schema.Union([Schema.Number, Schema.String]), mail: Schema.String }
  const at = (place: Place) => ({ id, ...sharing.includes(place) ? checked : unchecked })
  const definition = Machine.make("shop", {
    commands: [
      Rpc.make("Place", { payload: { id, ...checked, isRush: Schema.Boolean }, success: Schema.Struct(at("result")) }),
      Rpc.make("Ship", { payload: { id }, success: Schema.Struct(at("result")) }),
      Rpc.make("Remind", { payload: at("timer") })
    ],
    queries: [
      Rpc.make("Journal", { success: Schema.Array(Schema.Struct({ id, text: Schema.String })) }),
      Rpc.make("Orders", { success: Schema.Array(Schema.Struct(at("answer"))) })
    ],
    event: Schema.Struct(at("event")),
    ...rules.levels && { levels: rules.levels },
    ...relation
  })
  const prices: Readonly<Record<string, Schema.Codec<number>>> = {
    fee: Schema.Int,
    ...rules.hasPoints && { points: Schema.optionalKey(Schema.Int) }
  }
  const state = Schema.Array(Schema.Struct({ ...at("state"), ...prices }))
  const valuesOf = ({ cents, id, mail }: Entry): Entry => ({ id, cents, mail })
  const handlers = {
    Place: (entries: State, order: Order) =>
      Result.succeed({
        state: [...entries, { ...valuesOf(order), ...rules.price(order) }],
        result: valuesOf(order),
        events: [valuesOf(order)]
      }),
    // Its command passes every check, but it repeats the values of an earlier one.
    Ship: (entries: State, { id }: Entry, { timeMs }: { readonly timeMs: number }) => {
      const shipped = { ...valuesOf(entries.at(-1) ?? fitting(rules)({ id, cents: 7, mail: "" })), id }
      return Result.succeed({
        state: [...entries, { ...shipped, fee: 0 }],
        result: shipped,
        events: [shipped],
        timers: { [id]: { atMs: timeMs + 1000, command: { _tag: "Remind", ...shipped, id: -id } } }
      })
    },
    Remind: (entries: State, entry: Entry) => Result.succeed({ state: [...entries, { ...valuesOf(entry), fee: 0 }] }),
    Journal: (entries: State) =>
      Result.succeed(entries.map(({ cents, id, mail }) => ({ id, text: `${cents} ${mail}` }))),
    Orders: (entries: State) => Result.succeed(entries.map(valuesOf))
  }
  return definition.implement({ state, initial: [], usesTime: true })(handlers as never) as never
}

export interface Release {
  readonly rules: Rules
  readonly program: Program
}

export interface Releases {
  readonly first: Release
  readonly second: Release
}

export const drawReleases = (draws: Draws, edit: Edit, isVersioned: boolean): Releases => {
  const sharing = edit.sharing ?? places.filter(() => draws.happens(0.4))
  const before = { ...usual, ...edit.before }
  const rules = { ...usual, ...edit.after }
  const old = programOf(before, sharing)
  const convert = fitting(rules)
  const program = isVersioned
    ? Machine.upgrade(old, programOf(rules, sharing, { version: 2, previous: old.definition, convert }), {
      state: (entries) => entries.map(convert),
      event: convert
    })
    : programOf(rules, sharing)
  return { first: { rules: before, program: old }, second: { rules, program } }
}
