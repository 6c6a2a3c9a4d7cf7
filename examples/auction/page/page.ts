/** The page's script. It follows a list of lots and the chosen lot, and sends the forms. */
import { Effect, FiberMap, Schedule, Stream } from "effect"
import { RpcClient, type RpcClientError } from "effect/rpc"
import * as LiveQuery from "titan-raft/LiveQuery"
import { type Listing, positionOf } from "../auction.ts"
import { Api, SignedOut } from "../protocol.ts"
import { ConnectionLive, insist } from "./connection.ts"
import { element, money, showLot, showLots, showTimes } from "./view.ts"

type Client = RpcClient.FromGroup<typeof Api, RpcClientError.RpcClientError>
type Task = Effect.Effect<unknown, { readonly _tag: string }>

const say = (id: string, text: string) => Effect.sync(() => element(id).textContent = text)

const centsIn = (id: string) => Math.round(element<HTMLInputElement>(id).valueAsNumber * 100)

const chosenLot = () => Number(location.hash.match(/^#(\d{1,15})$/)?.[1] ?? 0)

const followLot = (api: Client, me: string): Task => {
  element("lot").hidden = true
  element("reply").textContent = ""
  element<HTMLFormElement>("bid").reset()
  scrollTo(0, 0)
  return LiveQuery.follow(api.WatchLot({ lot: chosenLot() })).pipe(
    Stream.runForEach((lot) => Effect.sync(() => showLot(lot, me))),
    Effect.catchTag("NoLot", () => Effect.void)
  )
}

const clickOn = (id: string) => Stream.runHead(Stream.fromEventListener(element(id), "click"))

/** Follows one page of the list, until the user turns to another. */
const followLots = (api: Client, listing: typeof Listing.Type): Task => {
  for (const order of ["ending", "newest"]) element(order).ariaPressed = String(order === listing.order)
  element("first").hidden = listing.after === undefined
  let next = listing
  const turn = Effect.race(
    Effect.as(clickOn("first"), { order: listing.order }),
    Effect.map(clickOn("next"), () => next)
  )
  return LiveQuery.follow(api.WatchLots(listing)).pipe(
    Stream.runForEach(({ hasMore, lots }) =>
      Effect.sync(() => {
        showLots(lots, hasMore)
        const last = lots.at(-1)
        if (last !== undefined) next = { ...listing, after: positionOf(last) }
      })
    ),
    Effect.andThen(Effect.never),
    Effect.raceFirst(turn),
    Effect.flatMap((turned) => followLots(api, turned))
  )
}

/** If another tab signs in as somebody else, this page's next connection has their cookie. */
const checkUser = (api: Client, me: string) =>
  Effect.filterOrFail(api.Me(), (user) => user === me, () => new SignedOut())

const bid = (api: Client, me: string, key: string): Task => {
  const lot = chosenLot()
  const cents = centsIn("amount")
  element("reply").textContent = "Sending your bid…"
  return insist(Effect.andThen(checkUser(api, me), api.Bid({ key, lot, cents }))).pipe(
    Effect.as(`Your bid of ${money(cents)} is accepted.`),
    Effect.catchTags({
      TooLow: ({ minimum }) => Effect.succeed(`Bid at least ${money(minimum)}.`),
      Ended: () => Effect.succeed("Your bid came too late."),
      // Even if this attempt was not applied, an earlier one may have been.
      MachineError: () => Effect.succeed("Your bid could not be confirmed. Check who leads, and try again.")
    }),
    Effect.flatMap((reply) => say("reply", lot === chosenLot() ? reply : `Lot ${lot}: ${reply}`))
  )
}

const sell = (api: Client, me: string, key: string): Task => {
  const title = element<HTMLInputElement>("item").value
  const minutes = Number(element<HTMLSelectElement>("minutes").value)
  return Effect.map(
    insist(Effect.andThen(checkUser(api, me), api.Open({ key, title, cents: centsIn("start"), minutes }))),
    (id) => location.hash = `#${id}`
  )
}

/** Makes one key for each submission, and locks the form until the answer is there. */
const submit = (id: string, send: (key: string) => Task): Task => {
  const fields = element<HTMLFieldSetElement>(`${id}-fields`)
  const focused = fields.querySelector<HTMLElement>(":focus")
  fields.disabled = true
  // Unlike this function, `crypto.randomUUID` is missing on pages without HTTPS.
  return send(crypto.getRandomValues(new Uint32Array(4)).join("-")).pipe(
    Effect.andThen(Effect.sync(() => element<HTMLFormElement>(id).reset())),
    Effect.ensuring(Effect.sync(() => {
      fields.disabled = false
      if (document.activeElement === document.body) focused?.focus({ preventScroll: true })
    }))
  )
}

const explainFailure = (task: Task) =>
  task.pipe(
    Effect.catch((error) => error._tag === "SignedOut" ? Effect.sync(() => location.reload()) : Effect.die(error)),
    Effect.tapDefect(Effect.logError),
    Effect.catchDefect(() => say("problem", "Something has failed. Please reload the page."))
  )

const showApp = Effect.fnUntraced(function*(api: Client, me: string) {
  yield* say("me", me)
  element("app").hidden = element("logout").hidden = false

  // A task replaces the earlier one of its name, so the page follows one lot and one list.
  const fork = yield* FiberMap.makeRuntime<never, string>()
  const run = (name: string, task: Task) => void fork(name, explainFailure(task))

  run("lot", followLot(api, me))
  addEventListener("hashchange", () => run("lot", followLot(api, me)))
  run("lots", followLots(api, { order: "ending" }))
  for (const order of ["ending", "newest"] as const) {
    element(order).addEventListener("click", () => run("lots", followLots(api, { order })))
  }
  for (const [id, send] of [["bid", bid], ["sell", sell]] as const) {
    element(id).addEventListener("submit", (event) => {
      event.preventDefault()
      run(id, submit(id, (key) => send(api, me, key)))
    })
  }
  // Only a command changes an answer, so the page counts the time down itself.
  yield* Effect.repeat(Effect.sync(showTimes), Schedule.fixed("1 second"))
})

const showLogin = Effect.sync(() => {
  element("login").hidden = false
  element("wrong").hidden = location.hash !== "#wrong"
})

Effect.gen(function*() {
  const api = yield* RpcClient.make(Api)
  yield* showApp(api, yield* insist(api.Me()))
}).pipe(
  Effect.catchTag("SignedOut", () => showLogin),
  Effect.scoped,
  Effect.provide(ConnectionLive),
  explainFailure,
  Effect.runPromise
)
