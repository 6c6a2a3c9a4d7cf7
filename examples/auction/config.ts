/** The app's variables. All servers need the same values. */
import { Config, Redacted, Schema } from "effect"
import { user } from "./auction.ts"

const split = (entry: string) => {
  const [name = "", ...rest] = entry.split("=")
  return [name, Redacted.make(rest.join("="))] as const
}

/** `Config.Record` would silently skip a wrong name, and the rest of a password with a comma. */
const Entry = Schema.String.check(Schema.makeFilter((entry) => {
  const [name, password] = split(entry)
  return Schema.is(user)(name) && Redacted.value(password).length >= 12
}, { message: "Expected a name of lowercase letters and digits, =, and 12 or more characters without a comma" }))

/** The users and their passwords, such as `ada=long-password,bob=another-password`. */
export const users = Config.map(
  Config.Array(Entry, "AUCTION_USERS"),
  (entries) => Object.fromEntries(entries.map(split))
)

/** The key that signs cookies. With it and a cookie, anybody can try passwords without a server. */
export const secret = Config.schema(Schema.Redacted(Schema.String.check(Schema.isMinLength(32))), "AUCTION_SECRET")

/** Other URLs have the origin `null`, which a foreign page can send too. */
const Address = Schema.URL.check(Schema.makeFilter(
  ({ protocol }) => protocol === "http:" || protocol === "https:",
  { message: "Expected an address that begins with http:// or https://" }
))

/** The addresses at which browsers reach the app, such as `https://auction.example.com`. */
export const origins = Config.map(
  Config.Array(Address, "AUCTION_ORIGINS"),
  (urls) => urls.map(({ origin }) => origin)
)

export const webhook = Config.option(Config.URL("WEBHOOK_URL"))
