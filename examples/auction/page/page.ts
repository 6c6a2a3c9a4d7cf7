/** The page's script. It follows a list of lots and the chosen lot, and sends the forms. */
import { Effect, FiberMap, Schedule, Stream } from "effect"
import { RpcClient, type RpcClientError } from "effect/rpc"
import * as LiveQuery from "titan-raft/LiveQuery"
import { type Listing, minimumBid, positionOf } from "../auction.ts"
import { Api } from "../protocol.ts"
import { ConnectionLive, insist, server } from "./connection.ts"
import { checkSession, showLogin, signOut, watchSession } from "./session.ts"
import { element, hideLot, money, noReply, type Reply, showLot, showLots, showReply, showTimes } from "./view.ts"

type Client = RpcClient.FromGroup<typeof Api, RpcClientError.RpcClientError>
type Task = Effect.Effect<unknown, { readonly _tag: string }>

const say = (id: string, text: string) => Effect.sync(() => element(id).textContent = text)

const centsIn = (id: string) => Math.round(element<HTMLInputElement>(id).valueAsNumber * 100)

const chosenLot = () => Number(location.hash.match(/^#(\d{1,15})$/)?.[1] ?? 0)

const followLot = (api: Client, me: string): Task => {
  hideLot()
  element<HTMLFormElement>("bid").reset()
  scrollTo(0, 0)
  if (location.hash === "") return Effect.void
  return LiveQuery.follow(api.WatchLot({ lot: chosenLot() })).pipe(
    Stream.runForEach((lot) => Effect.sync(() => showLot(lot, me))),
    Effect.tapErrorTag("NoLot", () => Effect.sync(() => element("missing").hidden = false)),
    // The error ends the stream, and the lot may be opened later.
    Effect.retry({ while: ({ _tag }) => _tag === "NoLot", schedule: Schedule.spaced("2 seconds") })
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

/** Sends a command only in this page's session. `Me` waits for a connection before that check. */
const send = <A, E>(api: Client, command: Effect.Effect<A, E>) =>
  insist(api.Me().pipe(Effect.andThen(checkSession), Effect.andThen(command)))

const bid = (api: Client, key: string): Task => {
  const lot = chosenLot()
  const cents = centsIn("amount")
  const yours = `Your bid of ${money(cents)} for lot ${lot}`
  const warn = (text: string) => ({ text: `${yours} ${text}`, isWarning: true })
  const accepted: Reply = (shown) =>
    shown?.id === lot && shown.cents > cents ? warn("has been outbid.") : { text: `${yours} was accepted.` }
  const tooLow = (minimum: number): Reply => (shown) =>
    shown?.id === lot && !shown.isClosed
      ? warn(`was too low. Bid at least ${money(Math.max(minimum, minimumBid(shown)))}.`)
      : warn("was too low.")
  showReply(() => ({ text: "Sending your bid…" }))
  return send(api, api.Bid({ key, lot, cents })).pipe(
    Effect.as(accepted),
    Effect.catchTags({
      TooLow: ({ minimum }) => Effect.succeed(tooLow(minimum)),
      Ended: () => Effect.succeed(() => warn("came too late.")),
      // Even if this attempt was not applied, an earlier one may have been.
      MachineError: () => Effect.succeed(() => warn("could not be confirmed. Check who leads."))
    }),
    Effect.map((reply) => {
      showReply(reply)
      element<HTMLFormElement>("bid").reset()
    }),
    Effect.onError(() => Effect.sync(() => showReply(noReply)))
  )
}

const sell = (api: Client, key: string): Task => {
  const title = element<HTMLInputElement>("item").value.trim()
  const minutes = Number(element<HTMLSelectElement>("minutes").value)
  element("sell-problem").textContent = ""
  return send(api, api.Open({ key, title, cents: centsIn("start"), minutes })).pipe(
    Effect.map((id) => {
      location.hash = `#${id}`
      element<HTMLFormElement>("sell").reset()
    }),
    Effect.catchTag("MachineError", () => say("sell-problem", "Your lot could not be confirmed. Look under Newest."))
  )
}

/** Makes one key for each submission, and locks the form until the answer is there. */
const submit = (id: string, task: (key: string) => Task): Task => {
  const fields = element<HTMLFieldSetElement>(`${id}-fields`)
  const focused = fields.querySelector<HTMLElement>(":focus")
  fields.disabled = true
  // Unlike this function, `crypto.randomUUID` is missing on pages without HTTPS.
  return task(crypto.getRandomValues(new Uint32Array(4)).join("-")).pipe(
    Effect.ensuring(Effect.sync(() => {
      fields.disabled = false
      if (document.activeElement === document.body) focused?.focus({ preventScroll: true })
    }))
  )
}

/** Loads the page again with the current cookies and the same lot, once a server answers. */
const reload = Effect.fnUntraced(function*(api: Client) {
  element("app").hidden = element("account").hidden = true
  yield* Effect.ignore(insist(api.Me()))
  if (server === location.origin) location.reload()
  else location.replace(`${server}/${location.hash}`)
})

const explainFailure = (api: Client, task: Task) =>
  task.pipe(
    Effect.catch((error) => {
      if (error._tag === "SignedOut") return reload(api)
      if (error._tag === "TooManyCalls") return say("problem", "You have too many tabs. Close some, and reload.")
      return Effect.die(error)
    }),
    Effect.tapDefect(Effect.logError),
    Effect.catchDefect(() => say("problem", "Something has failed. Please reload the page."))
  )

const showApp = Effect.fnUntraced(function*(api: Client, me: string) {
  yield* say("me", me)
  element("app").hidden = element("account").hidden = false
  element("logout").addEventListener("click", signOut)

  // A task replaces the earlier one of its name, so the page follows one lot and one list.
  const fork = yield* FiberMap.makeRuntime<never, string>()
  const run = (name: string, task: Task) => void fork(name, explainFailure(api, task))

  run("lot", followLot(api, me))
  addEventListener("hashchange", () => run("lot", followLot(api, me)))
  run("lots", followLots(api, { order: "ending" }))
  for (const order of ["ending", "newest"] as const) {
    element(order).addEventListener("click", () => run("lots", followLots(api, { order })))
  }
  for (const [id, task] of [["bid", bid], ["sell", sell]] as const) {
    element(id).addEventListener("submit", (event) => {
      event.preventDefault()
      run(id, submit(id, (key) => task(api, key)))
    })
  }
  // Only a command changes an answer, so the page counts the time down itself.
  yield* Effect.repeat(Effect.sync(showTimes), Schedule.fixed("1 second"))
})

Effect.gen(function*() {
  const api = yield* RpcClient.make(Api)
  const page = insist(api.Me()).pipe(
    Effect.flatMap((me) => Effect.scoped(showApp(api, me))),
    Effect.catchTag("SignedOut", () => Effect.andThen(Effect.sync(showLogin), Effect.never))
  )
  yield* explainFailure(api, Effect.raceFirst(page, watchSession))
}).pipe(
  Effect.scoped,
  Effect.provide(ConnectionLive),
  Effect.tapDefect(() => say("problem", "The page could not start. Please reload it.")),
  Effect.runPromise
)
