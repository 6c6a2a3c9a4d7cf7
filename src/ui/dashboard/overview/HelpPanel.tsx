/** The panel that explains a problem. The link "What to do" in the header opens it. */
import type { VNode } from "preact"
import { useEffect, useRef } from "preact/hooks"
import type { ClusterView } from "../../../server/ui/Protocol.ts"
import { flagForAdvice, memberUrls } from "../state/Endpoint.ts"
import { linkTo } from "../state/Route.ts"
import { explanations, type Topic } from "./Help.ts"
import { findProblems, presentTopic } from "./Problems.ts"

export const HelpPanel = ({ isLost, topic: asked, view }: {
  readonly topic: Topic
  readonly view: ClusterView | undefined
  /** True if the page has lost its server. */
  readonly isLost: boolean
}): VNode => {
  const heading = useRef<HTMLHeadingElement>(null)
  useEffect(() => heading.current?.focus(), [asked])
  const topic = view === undefined ? asked : presentTopic(view, asked)
  const { meaning, page, steps, title } = explanations[topic]
  const found = view === undefined ? [] : findProblems(view).filter((problem) => problem.topic === topic)
  const isPresent = asked === "page-lost" ? isLost : found.length > 0
  // Close when the problem ends. A panel that was opened without its problem stays open.
  const wasPresent = useRef(false)
  useEffect(() => {
    if (wasPresent.current && !isPresent) location.replace(linkTo(""))
    wasPresent.current = isPresent
  }, [isPresent])
  const todo = [...new Set([...found.flatMap((problem) => problem.advice ?? []), ...steps])]
  const flag = flagForAdvice(todo, memberUrls(view?.servers))
  return (
    <section class="panel help" aria-labelledby="help-title">
      <div class="title">
        <h2 id="help-title" ref={heading} tabIndex={-1}>{title}</h2>
        <a href={linkTo("")}>Close</a>
      </div>
      {found.map(({ text }) => (
        <p key={text}>
          <strong>{text}.</strong>
        </p>
      ))}
      <p>{meaning}</p>
      {todo.length > 0 && <ul>{todo.map((step) => <li key={step}>{step}</li>)}</ul>}
      {flag !== "" && (
        <p>
          Commands that contact the cluster need <code>{flag}</code>.
        </p>
      )}
      <p class="muted">
        More in <code>{page}</code>, in the repository and in the package <code>titan-raft</code>.
      </p>
    </section>
  )
}
