/** Shows lots in the page. Text goes only into `textContent`, so a title can't become markup. */
import { type Lot, minimumBid } from "../auction.ts"

export const element = <E extends HTMLElement>(id: string) => document.getElementById(id) as E

const dollars = new Intl.NumberFormat("en-US", { style: "currency", currency: "USD" })
export const money = (cents: number): string => dollars.format(cents / 100)

const timeLeft = (ms: number): string => {
  const seconds = Math.ceil(ms / 1000)
  const minutes = Math.floor(seconds / 60)
  const hours = Math.floor(minutes / 60)
  if (hours > 0) return `${hours} h ${minutes % 60} min left`
  if (minutes > 0) return `${minutes} min ${seconds % 60} s left`
  return seconds > 0 ? `${seconds} s left` : "Closing…"
}

/** The browser's clock serves only for display. The cluster's time decides if a bid is too late. */
export const showTimes = (): void =>
  document.querySelectorAll("time").forEach((time) => {
    time.textContent = time.dateTime === "" ? "Ended" : timeLeft(Date.parse(time.dateTime) - Date.now())
  })

const endOf = (lot: Lot): string => lot.isClosed ? "" : new Date(lot.endsAtMs).toISOString()

const bidsOf = ({ bids }: Lot): string => bids === 1 ? "1 bid" : `${bids} bids`

const standingOf = ({ bidder, isClosed }: Lot, me: string): string => {
  if (bidder === null) return isClosed ? "Not sold" : "Starting price"
  if (bidder === me) return isClosed ? "You have won" : "You lead"
  return isClosed ? `Sold to ${bidder}` : `${bidder} leads`
}

/** The reply to a bid. Later bids can outdate it, so it is a function of the lot that is shown. */
export type Reply = (shown: Lot | undefined) => { readonly text: string; readonly isWarning?: boolean }

export const noReply: Reply = () => ({ text: "" })

let shown: Lot | undefined
let reply = noReply

export const showReply = (next: Reply): void => {
  reply = next
  const { isWarning = false, text } = reply(shown)
  // A screen reader would announce the same text again.
  if (element("reply").textContent !== text) element("reply").textContent = text
  element("reply").classList.toggle("warning", isWarning)
}

export const hideLot = (): void => {
  shown = undefined
  showReply(noReply)
  element("lot").hidden = element("missing").hidden = true
}

export const showLot = (lot: Lot, me: string): void => {
  shown = lot
  showReply(reply)
  element("missing").hidden = true
  element("lot").hidden = false
  element("title").textContent = lot.title
  element("about").textContent = `Lot ${lot.id}, offered by ${lot.seller}`
  element("price").textContent = money(lot.cents)
  element("standing").textContent = standingOf(lot, me)
  element("standing").classList.toggle("mine", lot.bidder === me)
  element("bids").textContent = bidsOf(lot)
  element<HTMLTimeElement>("end").dateTime = endOf(lot)
  element("bid").hidden = lot.isClosed || lot.seller === me
  element<HTMLInputElement>("amount").placeholder = `${money(minimumBid(lot))} or more`
  showTimes()
}

const create = <Tag extends keyof HTMLElementTagNameMap>(tag: Tag, fields: Partial<HTMLElementTagNameMap[Tag]>) =>
  Object.assign(document.createElement(tag), fields)

export const showLots = (lots: ReadonlyArray<Lot>, hasMore: boolean): void => {
  // A link stays the same element, because a bid would otherwise swallow a click or the focus.
  const list = element("lots")
  lots.forEach((lot, i) => {
    const link = element(`lot-${lot.id}`) ?? create("a", { id: `lot-${lot.id}`, href: `#${lot.id}` })
    link.replaceChildren(
      create("span", { textContent: lot.title }),
      create("b", { textContent: money(lot.cents) }),
      create("time", { dateTime: endOf(lot) }),
      create("small", { textContent: bidsOf(lot) })
    )
    if (list.children[i] !== link) list.insertBefore(link, list.children[i] ?? null)
  })
  for (const link of [...list.children].slice(lots.length)) link.remove()
  element("next").hidden = !hasMore
  showTimes()
}
