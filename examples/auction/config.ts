/** The app's variables. All servers need the same values. */
import { Config, Schema } from "effect"
import { user } from "./auction.ts"

/** The users and their passwords, such as `ada=long-password,bob=another-password`. */
export const users = Config.Record(user, Schema.Redacted(Schema.String.check(Schema.isMinLength(12))), "AUCTION_USERS")

/** The key that signs cookies. With it, anybody can sign in as any user. */
export const secret = Config.schema(Schema.Redacted(Schema.String.check(Schema.isMinLength(32))), "AUCTION_SECRET")

/** The addresses at which browsers reach the app, such as `https://auction.example.com`. */
export const origins = Config.map(
  Config.Array(Schema.URL, "AUCTION_ORIGINS"),
  (urls) => urls.map(({ origin }) => origin)
)

export const webhook = Config.option(Config.URL("WEBHOOK_URL"))
