// @ts-check
/** @import { Page } from './page.js' */
import { param } from './address.js'
import { element } from './dom.js'

/** @param {string} anchor @param {string} text */
export function runbookLink(anchor, text) {
  return element('a', { href: `#/runbook?${new URLSearchParams({ id: anchor })}` }, text)
}

/** Shows one entry of the runbook that the node ships. @param {HTMLElement} main @returns {Page} */
export function runbookPage(main) {
  const article = element('article', { class: 'runbook' })
  main.append(article)
  return {
    async update() {
      if (article.hasChildNodes()) return
      const response = await fetch('dashboard/RUNBOOK.md')
      const sections = (await response.text())
        .split(/^## /m)
        .map(section => section.split(/\n\n+|\n(?= *- )/))
      const [title = 'Runbook', ...blocks] =
        sections.find(([heading = '']) => anchorOf(heading) === param('id')) ?? []
      if (blocks.length === 0)
        blocks.push('This installation lacks the entry. See `docs/operate/RUNBOOK.md`.')
      article.replaceChildren(element('h2', {}, title), ...blocks.map(paragraph))
    },
  }
}

/** @param {string} heading */
function anchorOf(heading) {
  return heading
    .toLowerCase()
    .replace(/[^\w -]/g, '')
    .replaceAll(' ', '-')
}

/** Renders a Markdown paragraph or list item. @param {string} block */
function paragraph(block) {
  return element('p', { class: block.startsWith(' ') && 'nested' }, inline(block.replace(/^ *- /, '')))
}

/**
 * Renders code, emphasis and links. The node serves no other document, so those are named. @param {string} text @returns {(Node |
 * string)[]}
 */
function inline(text) {
  return text.split(/(`[^`]+`|\*\*.+?\*\*|\b_\w+_\b|\[[^\]]+\]\([^)]+\))/s).flatMap((part, index) => {
    if (index % 2 === 0) return [part]
    if (part.startsWith('`')) return [element('code', {}, part.slice(1, -1).replace(/\s+/g, ' '))]
    if (part.startsWith('*')) return [element('strong', {}, inline(part.slice(2, -2)))]
    if (part.startsWith('_')) return [element('em', {}, part.slice(1, -1))]
    const [label = '', target = ''] = part.slice(1, -1).split('](')
    if (target.startsWith('#')) return [runbookLink(target.slice(1), label)]
    return [...inline(label), ` (${target.replace(/^.*\/|#.*$/g, '')})`]
  })
}
