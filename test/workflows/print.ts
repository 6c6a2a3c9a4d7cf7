/** Prints a scenario as code, and its trial as a timeline. */
import { pointOf, type Trial } from "./Trial.ts"
import {
  type Call,
  limiterPlace,
  minute,
  nodesOf,
  partOf,
  pauseMs,
  rounds,
  type Scenario,
  versionOf,
  type Workflow
} from "./Workflow.ts"

const time = (ms: number): string => ms >= minute && ms % minute === 0 ? `"${ms / minute} minutes"` : `${ms}`

const indented = (lines: ReadonlyArray<string>): ReadonlyArray<string> => lines.map((line) => `  ${line}`)

const callCode = (call: Call, round: string): string => {
  const name = `"${call.name}"${round}`
  switch (call.kind) {
    case "sleep":
      return `job.sleep(${name}, ${time(call.ms)})`
    case "wait":
      return `job.waitFor("${call.name}"${call.timeout === undefined ? "" : `, { timeout: ${time(call.timeout)} }`})`
    case "children":
      return `job.waitForChildren(${name}, childrenThatSleep(${call.sleeps.map(time).join(", ")}))`
    case "step": {
      const traits = (["ms", "failures", "nested", "throws", "isLimited"] as const).filter((key) => call[key])
      const work = traits.length === 0 ? "" : `{ ${traits.map((key) => `${key}: ${call[key]}`).join(", ")} }`
      const options = call.options && `, { attempts: ${call.options.attempts}, backoff: ${time(call.options.backoff)} }`
      return `job.step(${name}, work(${work})${options ?? ""})`
    }
  }
}

const dialects = {
  promise: { wait: "await", open: "(async () => {", close: "})(),", all: "Promise.all", race: "Promise.race" },
  effect: {
    wait: "yield*",
    open: "Effect.gen(function*() {",
    close: "}),",
    all: "Effect.all",
    race: "Effect.raceAllFirst"
  }
}

const codeOf = (api: Scenario["api"], node: Workflow, round: string): ReadonlyArray<string> => {
  const { all, close, open, race, wait } = dialects[api]
  if (!("parts" in node)) return [`${wait} ${callCode(node, round)}`]
  const block = (part: Workflow) => codeOf(api, part, round)
  const operand = (part: Workflow) =>
    indented("parts" in part ? [open, ...indented(block(part)), close] : [`${callCode(part, round)},`])
  const first = partOf(node, 0)
  const last = partOf(node, -1)
  switch (node.kind) {
    case "before":
    case "after": {
      const slow = { log: `job.log("a line")`, pause: `pause(${pauseMs})` }
      const padding = `${wait} ${typeof node.code === "string" ? slow[node.code] : `microtasks(${node.code})`}`
      return node.kind === "before" ? [padding, ...block(first)] : [...block(first), padding]
    }
    case "sequence":
      return node.parts.flatMap(block)
    case "loop":
      return [`for (let i = 0; i < ${rounds}; i++) {`, ...indented(codeOf(api, first, ` + "." + i`)), "}"]
    case "all":
      return [
        `${wait} ${all}([`,
        ...node.parts.flatMap(operand),
        api === "effect" ? `], { concurrency: "unbounded" })` : "])"
      ]
    case "race":
      return [
        `const ${node.name} = ${wait} ${race}(indexed([`,
        ...node.parts.flatMap(operand),
        "]))",
        `${wait} job.step("${node.name}-won-by-" + ${node.name}${round}, work())`
      ]
    case "change":
      return [
        `if (${node.isPatched ? `isNewCode && ${wait} job.patched("${node.name}"${round})` : "isNewCode"}) {`,
        ...indented(block(versionOf(node, "new"))),
        "} else {",
        ...indented(block(versionOf(node, "old"))),
        "}"
      ]
    case "catch":
    case "catchListed":
    case "finally":
    case "retry": {
      const keyword = node.kind === "retry" ? "catch" : node.kind
      return ["try {", ...indented(block(first)), `} ${keyword} {`, ...indented(block(last)), "}"]
    }
  }
}

export const printScenario = (scenario: Scenario): string =>
  [
    ...codeOf(scenario.api, scenario.workflow, ""),
    ...scenario.failsOnce === true ? ["// the first attempt throws here"] : [],
    `// a limiter is ${limiterPlace(scenario)} its step`,
    ...nodesOf(scenario.workflow).filter((node) => node.kind === "wait").map(({ hasKeys, name, sends }) =>
      `// send ${name}${hasKeys ? " with keys" : ""} at [${sends.map(time).join(", ")}]`
    ),
    ...scenario.outages.map(({ afterMs, deploys = "same", downMs, how, point }) =>
      `// ${how} the worker ${afterMs} ms after it ${point}; no worker for ${time(downMs)}; ${deploys} code`
    )
  ].join("\n")

export const printTrial = ({ events, sent, stops }: Trial): string =>
  [
    ...events.map((event) => ({
      atMs: event.atMs,
      line: `run ${event.run} ${pointOf(event)}${event.type === "sees" ? `: ${event.text}` : ""}`
    })),
    ...sent.map(({ atMs, isAccepted, text }) => ({ atMs, line: `send ${text}: ${isAccepted}` })),
    ...stops.map((atMs) => ({ atMs, line: "the worker stops" }))
  ].toSorted((a, b) => a.atMs - b.atMs).map(({ atMs, line }) => `${`${atMs}`.padStart(9)} ms  ${line}`).join("\n")
