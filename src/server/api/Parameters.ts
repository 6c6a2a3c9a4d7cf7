/** The parameters and headers that several routes of the API share (`Api.ts`). */
import * as Schema from "effect/Schema"
import { sequenceMax } from "../../domain/Session.ts"
import * as Limits from "../../layers/kv/model/Limits.ts"

export const text = (problem: (value: string) => string | undefined) => Schema.String.check(Schema.makeFilter(problem))

/**
 * A number in decimal digits. Refuses the other spellings that JavaScript would accept as a number.
 */
export const Digits = (from: number, to: number, expected: string) =>
  text((value) => /^\d{1,16}$/.test(value) && Number(value) >= from && Number(value) <= to ? undefined : expected)

export const key = text(Limits.keyProblem).annotate({ description: "Percent-encoded UTF-8, 1 to 4096 bytes." })
export const ifRevision = Schema.optionalKey(
  Digits(0, Number.MAX_SAFE_INTEGER, "must be a whole number from 0").annotate({
    description: "Apply the write only if the key has this revision. 0: only if the key does not exist."
  })
)
export const Positive = Digits(1, Number.MAX_SAFE_INTEGER, "must be a whole number from 1")

/** A parameter that may have no value, as in `?previous`. */
export const Flag = Schema.Literals(["", "true", "false"]).annotate({ message: "must be true or false" })

export const flag = (description: string) => Schema.optionalKey(Flag.annotate({ description }))

/** Returns true if a `Flag` is on. */
export const isSet = (value: "" | "true" | "false" | undefined): boolean => value === "" || value === "true"

const tags = (description: string) => Schema.optionalKey(Schema.String.annotate({ description }))
/** Conditions on the key's revision. The entity tag of a key is its revision in quotes. */
export const conditions = {
  "if-match": tags(
    "Apply the write only if the key has one of these entity tags, such as \"7\". *: only if the key exists. Otherwise 412 PreconditionFailed."
  ),
  "if-none-match": tags(
    "Apply the write only if the key has none of these entity tags. *: only if the key does not exist. Otherwise 412 PreconditionFailed."
  )
}
export const etag = Schema.String.annotate({
  description: "The key's revision in quotes, for If-Match and If-None-Match."
})
const whole = "must be a whole number from 1"
const timelineId = text((value) =>
  /^[0-9a-f]{16}$/.test(value)
    ? undefined
    : "must be a timeline from POST /v1/sessions, which has 16 hexadecimal digits"
)
/** Headers that make a write safe to retry (Ongaro's Raft thesis, §6.3). */
export const session = {
  "titan-session": Schema.optionalKey(
    Digits(1, sequenceMax, whole).annotate({
      description:
        "A session from POST /v1/sessions. Together with titan-sequence it makes this write safe to retry: " +
        "with the same number it is applied once, and gets the same answer again, whichever server leads."
    })
  ),
  "titan-sequence": Schema.optionalKey(
    Digits(1, sequenceMax, whole).annotate({
      description: "The number of this write in its session: 1, 2, 3, … A number is used for one write only."
    })
  ),
  "titan-first-unanswered": Schema.optionalKey(
    Digits(1, sequenceMax, whole).annotate({
      description:
        "The lowest number whose answer the client has not received. Answers to lower numbers need not be kept. " +
        "A client that sends one write at a time passes the number of this write. Default: the last 1024 answers are kept."
    })
  ),
  "titan-timeline": Schema.optionalKey(
    timelineId.annotate({
      description: "The timeline in which the session was opened. In another one, the write is refused with 410 " +
        "SessionExpired, because a restored cluster can give the number of a session again."
    })
  )
}
const modes = ["linearizable", "lease", "follower", "stale"] as const
/** Parameters for the consistency of a read. */
export const mode = {
  consistency: Schema.optionalKey(
    Schema.Literals(modes).annotate({
      message: `must be one of ${modes.join(", ")}`,
      description: [
        "linearizable (default): the leader answers after a majority has confirmed that it still leads.",
        "lease: the leader answers without asking the others while its lease lasts, if the servers run with leases. Linearizable as long as the clocks are reliable.",
        "follower: this server answers, after it has applied the log up to an index that the leader confirms. Linearizable.",
        "stale: this server answers immediately from its applied state, which may be old."
      ].join(" ")
    })
  ),
  "min-index": Schema.optionalKey(
    Digits(0, Number.MAX_SAFE_INTEGER, "must be a whole number from 0").annotate({
      description:
        "Only with consistency=stale: the server answers once it has applied the log up to this index. The revision of a write is such an index."
    })
  )
}
/** Headers about the age of a stale answer. Other answers do not have them. */
export const staleness = {
  "titan-applied-index": Schema.optionalKey(
    Schema.String.annotate({ description: "For stale answers: the last log index that the answer includes." })
  ),
  "titan-leader-contact-age-ms": Schema.optionalKey(
    Schema.String.annotate({
      description: "For stale answers: the time since the server last heard from the leader. Absent if it never did."
    })
  )
}
