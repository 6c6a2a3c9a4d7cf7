/** One name and value in a list of facts, such as those about a job. */
import type { ComponentChildren, VNode } from "preact"

export const Fact = ({ children, name }: { readonly name: string; readonly children: ComponentChildren }): VNode => (
  <div>
    <dt>{name}</dt>
    <dd class="jobs-name">{children}</dd>
  </div>
)
