/** Assigns each directive of a `mosquitto.conf` to the broker, a listener, a bridge or a plugin, as Mosquitto does. */
import { errorMessage } from '../../../core/errors.ts'
import { nearestName } from '../nearest-name.ts'
import type { ConfFile, ConfLine } from './conf-files.ts'
import { DIRECTIVES, SINCE_21, type Rule } from './directives.ts'
import type { Place, Report } from './report.ts'
import { integer, words, type Value } from './value-syntax.ts'

const LISTENERS_MAX = 256
const SUGGESTIONS_MAX = 50
const AFTER_PORT =
  'applies to the previous listener in Mosquitto 2.0 but to the default listener in 2.1; replace port and bind_address with a listener line'
const AFTER_INCLUDE =
  'Mosquitto may lose a listener option that follows an include_dir with listeners of its own; move it above that line'

export interface Directive extends Place {
  readonly value: Value
}

/** A loaded `mosquitto_password_file` or `mosquitto_acl_file` plugin. Grapevine can read the file it names. */
export interface FilePlugin {
  readonly at: Place
  readonly option: 'password_file' | 'acl_file'
  path?: Directive
}

export interface Section {
  /** The last occurrence of each directive. */
  readonly options: Map<string, Directive>
  readonly plugins: Set<FilePlugin>
}

export interface ConfListener extends Section {
  /** The line that declares it; undefined for a default listener without `port` or `bind_address`. */
  at: Place | undefined
  /** The TCP port; 0 for a Unix socket. */
  port: number
  host: string | undefined
}

export interface ConfBridge {
  /** The `connection` line. */
  readonly at: Directive
  readonly options: Directive[]
}

export type Conf = Readonly<Omit<ConfParser, 'parse'>>

/** Parser state for one file. Mosquitto resets it for every included file, and resumes it afterwards. */
interface FileState {
  /** The listener that the next options apply to, or an error message if that is ambiguous. */
  listener: ConfListener | string
  plugin?: FilePlugin | 'ignored'
  bridge?: ConfBridge
}

export function parseConf(file: ConfFile, report: Report): Conf {
  const parser = new ConfParser(report)
  parser.parse(file)
  return parser
}

class ConfParser {
  readonly global: Section = { options: new Map(), plugins: new Set() }
  /** Receives the listener options that precede the first `listener` line of their file. */
  readonly defaultListener = newListener(undefined, 1883, undefined)
  readonly listeners: ConfListener[] = []
  readonly bridges: ConfBridge[] = []
  /** The line that loads `mosquitto_sparkplug_aware`. */
  sparkplug: Place | undefined
  /** False if the file suits version 2.0 too. */
  isVersion21 = false
  readonly #report: Report
  readonly #loaded = new Map<string, FilePlugin | 'ignored'>()
  #isPerListener = false
  #hasAccessOptions = false
  #suggestions = 0

  constructor(report: Report) {
    this.#report = report
  }

  parse({ file, lines }: ConfFile): void {
    const state: FileState = { listener: this.defaultListener }
    for (const line of lines) {
      // Only the leading word is kept for messages, because the rest may be a secret, as in `password=…`.
      const at = { file, line: line.line, name: /^\s*([\w.]{0,40})/.exec(line.text)?.[1] ?? '' }
      try {
        this.#parseLine(line, at, state)
      } catch (error) {
        this.#report.fault(at, errorMessage(error))
      }
    }
  }

  #parseLine({ text, included }: ConfLine, at: Place, state: FileState): void {
    const content = text.trimEnd()
    if (/[\0\r]/.test(content))
      throw new Error(
        'contains a zero byte or a carriage return; save the file as UTF-8 with LF line endings',
      )
    if (/^\s*(#|$)/.test(content)) return
    if (/\uFFFD|[^\P{Cc}\t]/u.test(content)) throw new Error('contains control characters or invalid UTF-8')
    const [name = ''] = words(content)
    const rest = content.slice(content.indexOf(name) + name.length)
    if (/^(plugin|auth)_opt_./.test(name))
      return this.#setPluginOption(name, { ...at, value: rest.trim() }, state)
    const rule = DIRECTIVES.get(name)
    if (rule === undefined) throw new Error(this.#unknown(at.name))
    this.isVersion21 ||= SINCE_21.has(name)
    const directive = { ...at, value: rule.syntax(rest) }
    if (included === undefined) return this.#apply(rule, directive, state)
    const count = this.listeners.length
    for (const file of included) this.parse(file)
    if (this.listeners.length > count && state.listener !== this.defaultListener)
      state.listener = AFTER_INCLUDE
  }

  #unknown(name: string): string {
    if (DIRECTIVES.has(name)) return 'only spaces may surround a directive'
    const meant =
      this.#suggestions++ < SUGGESTIONS_MAX && name !== '' ? nearestName(name, DIRECTIVES.keys()) : undefined
    return `not a directive of Mosquitto 2.0 or 2.1${meant === undefined ? '' : `; did you mean ${meant}?`}`
  }

  #apply(rule: Rule, directive: Directive, state: FileState): void {
    switch (rule.kind) {
      case 'harmless':
        return this.#report.note(directive, `ignored; ${rule.why}`)
      case 'restricting':
        if (rule.isNeutral(directive.value)) return
        throw new Error(`has no equivalent: ${rule.why}`)
      case 'bridge':
        if (directive.name === 'connection')
          this.bridges.push((state.bridge = { at: directive, options: [] }))
        else if (state.bridge !== undefined) state.bridge.options.push(directive)
        else throw new Error('is a bridge option, but no connection line precedes it in this file')
        return
      case 'converted': {
        if (rule.scope === 'structure') return this.#applyStructure(directive, state)
        if (/\s#/.test(String(directive.value)))
          this.#report.note(directive, 'the # and the text after it are part of the value, as in Mosquitto')
        const section =
          rule.scope === 'access'
            ? this.#accessSection(state)
            : rule.scope === 'listener'
              ? listenerOf(state)
              : this.global
        section.options.set(directive.name, directive)
      }
    }
  }

  #applyStructure(directive: Directive, state: FileState): void {
    const { name, value } = directive
    switch (name) {
      case 'include_dir':
        throw new Error('is valid in the main file only')
      case 'listener':
        state.listener = this.#addListener(directive)
        return
      case 'port':
      case 'bind_address':
        if (state.listener !== this.defaultListener) state.listener = AFTER_PORT
        this.defaultListener.at = directive
        if (name === 'port') this.defaultListener.port = Number(value)
        else this.defaultListener.host = String(value)
        return
      case 'per_listener_settings':
        if (value === this.#isPerListener) return
        if (value === false) throw new Error('cannot be turned off again')
        if (this.#hasAccessOptions) throw new Error('must precede all authentication and ACL options')
        this.#isPerListener = true
        return
      default:
        this.#applyPlugin(directive, state)
    }
  }

  #addListener(directive: Directive): ConfListener {
    if (this.listeners.length === LISTENERS_MAX) throw new Error(`more than ${LISTENERS_MAX} listeners`)
    const port = integer(0, 65_535)(String(directive.value))
    const [, word] = words(String(directive.value))
    const host = word?.startsWith('#') === true ? undefined : word
    if (port === 0 && host === undefined) throw new Error('port 0 needs the path of a Unix socket')
    const listener = newListener(directive, port, host)
    this.listeners.push(listener)
    return listener
  }

  #accessSection(state: FileState): Section {
    this.#hasAccessOptions = true
    return this.#isPerListener ? listenerOf(state) : this.global
  }

  #applyPlugin(directive: Directive, state: FileState): void {
    const { name } = directive
    const value = String(directive.value)
    // If the directive is rejected below, the plugin stays 'ignored', so that its options cause no further errors.
    state.plugin = 'ignored'
    if (name === 'plugin_load') {
      const [alias = ''] = words(value)
      if (this.#loaded.has(alias)) throw new Error('another plugin has the same name')
      this.#loaded.set(alias, 'ignored')
      this.#loaded.set(alias, (state.plugin = this.#loadPlugin(directive, value.slice(alias.length))))
      return
    }
    const plugin = name === 'plugin_use' ? this.#loaded.get(value) : this.#loadPlugin(directive, value)
    if (plugin === undefined) throw new Error('no earlier plugin_load line has this name')
    if (name === 'plugin_use' && state.listener === this.defaultListener)
      throw new Error('must follow a listener line')
    const section =
      name === 'plugin_use'
        ? listenerOf(state)
        : name === 'global_plugin'
          ? this.global
          : this.#accessSection(state)
    if (plugin !== 'ignored') section.plugins.add(plugin)
    state.plugin = plugin
  }

  #loadPlugin(at: Place, path: string): FilePlugin | 'ignored' {
    const name = /(?:^|[ /\\])mosquitto_(\w+)\.(?:so|dll|dylib)$/.exec(path)?.[1]
    this.isVersion21 = true // 2.0 has none of the plugins that are accepted here
    if (name === 'password_file' || name === 'acl_file') return { at, option: name }
    if (name === 'sparkplug_aware') {
      this.sparkplug = at
      return 'ignored'
    }
    if (name !== 'persist_sqlite')
      throw new Error(
        'has no equivalent: Grapevine cannot load Mosquitto plugins, and this one may restrict access; see auth.http and auth.jwt',
      )
    this.#report.note(at, 'ignored with its options; this plugin does not control access')
    return 'ignored'
  }

  #setPluginOption(name: string, directive: Directive, { plugin }: FileState): void {
    if (plugin === undefined) throw new Error('no plugin line precedes it in this file')
    if (plugin === 'ignored') return
    if (name.replace(/^(plugin|auth)_opt_/, '') !== plugin.option || directive.value === '')
      throw new Error(`expected plugin_opt_${plugin.option} and a path`)
    plugin.path = directive
  }
}

function listenerOf({ listener }: FileState): ConfListener {
  if (typeof listener === 'string') throw new Error(listener)
  return listener
}

function newListener(at: Place | undefined, port: number, host: string | undefined): ConfListener {
  return { at, port, host, options: new Map(), plugins: new Set() }
}
