/**
 * Judges a trial. A crash delays and repeats steps, so no rule predicts the order of outcomes. The
 * history is the order in which the work first saw them, and the plain run gets that order.
 */
import { type PlainRun, plainRun } from "./plainRun.ts"
import { type Event, timeIsUp, type Trial } from "./Trial.ts"
import { type Call, isContended, limiterPlace, nodesOf, retriesOf, type Scenario, slots } from "./Workflow.ts"

/** The part of a trial that must be one path. Runs of code that does not fit only replay. */
type Path = Pick<Trial, "events" | "choices" | "sent" | "stops" | "firstCalls">

interface Evidence {
  readonly scenario: Scenario
  readonly whole: Trial
  readonly trial: Path
  readonly history: ReadonlyArray<Event>
  readonly plain: PlainRun
}

/** A worker that lives so long after an event has stored it. Closer events may have any order. */
const slackMs = 5000

/** Clients only estimate the clock of the servers. */
const clockErrorMs = 100

const eventsOf = ({ events }: Path, type: Event["type"], id?: string): ReadonlyArray<Event> =>
  events.filter((event) => event.type === type && (id === undefined || event.id === id))

const isStored = ({ stops }: Path, { atMs }: Event): boolean => stops.every((ms) => Math.abs(ms - atMs) > slackMs)

const timerOf = (call: Call): number =>
  call.kind === "sleep" ? call.ms : call.kind === "wait" ? call.timeout ?? Infinity : Infinity

const acceptedBy = ({ sent }: Path, call: Call) =>
  sent.filter(({ isAccepted, name }) => isAccepted && name === call.name)

/** Returns the earliest time of an outcome, or `Infinity` if nothing has caused it. */
const earliestMs = (trial: Path, { call, id, text }: Event): number => {
  const beganMs = trial.firstCalls.get(id) ?? Infinity
  if (call.kind === "step") return eventsOf(trial, "ends", id).find((end) => end.text === text)?.atMs ?? Infinity
  if (call.kind === "children") return text === String(call.sleeps) ? beganMs + Math.max(...call.sleeps) : Infinity
  return text === timeIsUp
    ? beganMs + timerOf(call)
    : acceptedBy(trial, call).find((sent) => sent.text === text)?.atMs ?? Infinity
}

/** Returns the time by which a sleep or a wait for a message has surely ended. */
const latestMs = ({ history, trial }: Evidence, id: string): number => {
  const opened = eventsOf(trial, "calls", id).find((event) => isStored(trial, event))
  if (opened === undefined) return Infinity
  const { atMs, call } = opened
  const timeouts = history.filter((other) =>
    other.call.name === call.name && other.text === timeIsUp && other.occurrence < opened.occurrence
  )
  const sentMs = acceptedBy(trial, call)[opened.occurrence - 1 - timeouts.length]?.atMs ?? Infinity
  return Math.min(atMs + timerOf(call), Math.max(atMs, sentMs)) + slackMs
}

/** Returns true if the job has failed, with reason, for a wait behind an open one of its name. */
const isRefused = ({ plain, scenario, whole }: Evidence): boolean => {
  const overlaps = (id: string): boolean =>
    (plain.calls.get(id)?.until ?? 0) > (plain.calls.get(id.replace(".0#", ".1#"))?.from ?? Infinity)
  return scenario.api === "promise" && /^failed: .*lost a race/.test(whole.result)
    && whole.events.some(({ call, id }) => call.kind === "wait" && call.round === ".0" && overlaps(id))
}

/**
 * Returns true if a limiter around steps may admit others in a replay: it has more free slots, or
 * `patched` delays a branch. The engine can't tell that from changed code.
 */
const mayReorder = ({ scenario, whole }: Evidence): boolean =>
  limiterPlace(scenario) === "around"
  && nodesOf(scenario.workflow).filter((node) => node.kind === "step" && node.isLimited === true).length >= slots
  && (isContended(scenario, 1) || whole.choices.some(({ code }) => code === "new"))

const isStuckByLimiter = (evidence: Evidence): boolean =>
  evidence.whole.stuck !== undefined && evidence.whole.result.startsWith("no result") && mayReorder(evidence)

/** Each rule yields its violations. */
const rules: Record<string, (evidence: Evidence) => Iterable<string>> = {
  *"only a change without patched stops a job, and only one that has reached it"(evidence) {
    const { scenario, whole } = evidence
    if (whole.stuck === undefined || mayReorder(evidence)) return
    const isUnpatched = nodesOf(scenario.workflow).some((node) => node.kind === "change" && !node.isPatched)
    const [first] = whole.choices
    const mayStop = isUnpatched && first?.code === "old" && whole.choices.some(({ code }) => code === "new")
    const { actual, expected } = whole.stuck
    if (!mayStop || actual === expected) yield `it expected ${expected}, and got ${actual}`
  },

  *"code that does not fit runs no step"({ whole }) {
    for (const { code, id, run } of eventsOf(whole, "starts")) {
      if (whole.stuck !== undefined && code === "new") yield `run ${run} starts ${id}`
    }
  },

  *"patched keeps its answer, which is true unless the old code has passed it"({ trial }) {
    for (const { chosen, round } of trial.choices.filter(({ code }) => code === "new")) {
      const same = trial.choices.filter((choice) => choice.round === round)
      const first = same.find(({ code }) => code === "new")
      if (chosen !== first?.chosen || (chosen === "old" && first === same[0])) yield `change${round} was ${chosen}`
    }
  },

  *"the limiter gets its slots back"(evidence) {
    const { users } = evidence.whole.limiter
    if (users > 0 && !isStuckByLimiter(evidence)) yield `${users} calls hold or await one`
  },

  *"every outcome has a cause"({ trial }) {
    for (const seen of eventsOf(trial, "sees")) {
      if (earliestMs(trial, seen) > seen.atMs + clockErrorMs) yield `${seen.id} gave "${seen.text}"`
    }
  },

  *"the job takes only the branches of the plain run"({ plain, trial }) {
    for (const { id, isNested, run, type } of trial.events) {
      if (!isNested && !plain.calls.has(id)) yield `run ${run} ${type} ${id}`
    }
  },

  *"a call keeps its outcome"({ trial }) {
    for (const { id, run, text } of eventsOf(trial, "sees")) {
      const first = eventsOf(trial, "sees", id)[0]
      if (first !== undefined && first.text !== text) {
        yield `${id} gave "${first.text}" in run ${first.run}, and "${text}" in run ${run}`
      }
    }
  },

  *"no stored step runs again"({ trial }) {
    const stored = new Set<string>()
    for (const event of trial.events) {
      const { error, id, run, type } = event
      if (type === "starts" && stored.has(id)) yield `run ${run} starts ${id}`
      if (type === "sees" || (type === "ends" && error === undefined && isStored(trial, event))) stored.add(id)
    }
  },

  *"the earlier event comes first"(evidence) {
    for (const [index, seen] of evidence.history.entries()) {
      for (const [id, { from, until }] of evidence.plain.calls) {
        const isOverdue = from <= index && index < until && latestMs(evidence, id) < earliestMs(evidence.trial, seen)
        if (isOverdue) yield `${seen.id} gave "${seen.text}", although ${id} had ended before`
      }
    }
  },

  *"the job returns the result of the plain run"(evidence) {
    const { plain, whole } = evidence
    if (whole.result === plain.result || isRefused(evidence) || isStuckByLimiter(evidence)) return
    yield `the job has ${whole.result}, and the plain run ${plain.result ?? "waits"}`
  },

  *"all runs see one order"({ history, trial }) {
    const counts = new Map<number, number>()
    for (const { id, run } of eventsOf(trial, "sees").filter(({ isNested }) => !isNested)) {
      const index = counts.get(run) ?? 0
      counts.set(run, index + 1)
      if (history[index]?.id !== id) yield `run ${run} sees ${id} in the place of ${history[index]?.id}`
    }
  },

  *"a step that the work has interrupted does not start in a later run"({ history, plain, trial }) {
    for (const { id, run } of eventsOf(trial, "starts")) {
      const replayed = history.filter((seen) => seen.run < run).length
      if ((plain.calls.get(id)?.until ?? Infinity) <= replayed) yield `run ${run} starts ${id}`
    }
  },

  *"a step keeps its key"({ trial }) {
    for (const { id, text } of eventsOf(trial, "starts")) {
      if (eventsOf(trial, "starts", id)[0]?.text !== text) yield `${id} got the new key ${text}`
    }
  },

  *"a step obeys its attempts and backoff"({ history, scenario, trial }) {
    for (const { call, error, id } of history) {
      if (call.kind !== "step" || (call.options === undefined && scenario.entry === "work")) continue
      const { attempts, backoff } = call.options ?? retriesOf(scenario)
      const ends = eventsOf(trial, "ends", id)
      const stored = ends.filter((end) => isStored(trial, end))
      const hasGivenUpEarly = error !== undefined && ends.length < attempts
      if (hasGivenUpEarly || stored.length > attempts) yield `${id} had ${ends.length} tries`
      for (const end of stored) {
        const pauseMs = (ends[ends.indexOf(end) + 1]?.atMs ?? Infinity) - end.atMs
        if (pauseMs < backoff - clockErrorMs) yield `${id} paused for only ${pauseMs} ms`
      }
    }
  },

  *"messages arrive once and in order"({ history, trial }) {
    const received = history.filter(({ call, text }) => call.kind === "wait" && text !== timeIsUp)
    for (const seen of received) {
      for (const later of received) {
        if (later.call.name !== seen.call.name || later.occurrence <= seen.occurrence) continue
        const isWrong = later.text === seen.text || earliestMs(trial, later) < earliestMs(trial, seen) - clockErrorMs
        if (isWrong) yield `${seen.id} got ${seen.text}, and ${later.id} got ${later.text}`
      }
    }
  },

  *"send drops only a repeated key"({ history, trial }) {
    for (const message of trial.sent) {
      if (message.key === undefined || message.atMs + slackMs > (history.at(-1)?.atMs ?? 0)) continue
      const isFirst = trial.sent.find(({ key }) => key === message.key) === message
      if (message.isAccepted !== isFirst) yield `the answer to ${message.text} was ${message.isAccepted}`
    }
  },

  *"a free worker wakes the job in time"(evidence) {
    if (evidence.trial.stops.length > 0) return
    for (const { atMs, id } of evidence.history) {
      if (atMs > latestMs(evidence, id)) yield `${id} ended only at ${atMs} ms`
    }
  }
}

export interface Violation {
  readonly rule: string
  readonly detail: string
}

/** Returns the first violation. */
export const judge = async (scenario: Scenario, whole: Trial): Promise<Violation | undefined> => {
  const { choices, events, firstCalls, sent, stops, stuck } = whole
  const fits = ({ code }: Pick<Event, "code">): boolean => stuck === undefined || code === "old"
  // A stuck run rejects its steps, which is no outcome. A limiter can stop the old code too.
  const own = events.filter(({ text }) => stuck === undefined || !text.includes("this run of the job has ended"))
  const trial: Path = { events: own.filter(fits), choices: choices.filter(fits), firstCalls, sent, stops }
  const seen = eventsOf(trial, "sees").filter(({ isNested }) => !isNested)
  const history = seen.filter((event) => seen.find(({ id }) => id === event.id) === event)
  const plain = await plainRun(scenario, history, trial.choices)
  for (const [rule, check] of Object.entries(rules)) {
    const [detail] = check({ scenario, whole, trial, history, plain })
    if (detail !== undefined) return { rule, detail }
  }
  return undefined
}
