/** Syntax and treatment of the Mosquitto 2.0 and 2.1 directives. docs/start/FROM-MOSQUITTO.md lists all except some bridge options. */
import { boolean, duration, integer, oneOf, text, type Syntax, type Value } from './value-syntax.ts'

/** `access` is per listener under `per_listener_settings true`, and global otherwise. `structure` changes what later lines apply to. */
type Scope = 'global' | 'listener' | 'access' | 'structure'

export type Rule = { readonly syntax: Syntax } & (
  | { readonly kind: 'converted'; readonly scope: Scope }
  /** A directive that can be dropped without granting any access. */
  | { readonly kind: 'harmless'; readonly why: string }
  /** `connection`, or a bridge option, which is valid only after a `connection` line. bridges.ts handles both. */
  | { readonly kind: 'bridge' }
  /** An access restriction without an equivalent. It fails the conversion unless `isNeutral` accepts its value. */
  | { readonly kind: 'restricting'; readonly why: string; readonly isNeutral: (value: Value) => boolean }
)

type Entry = readonly [name: string, rule: Rule]

function each(names: string, rule: Rule): Entry[] {
  return names.split(/\s+/).map(name => [name, rule])
}

function converted(scope: Scope, syntax: Syntax, names: string): Entry[] {
  return each(names, { kind: 'converted', scope, syntax })
}

function harmless(syntax: Syntax, names: string, why: string): Entry[] {
  return each(names, { kind: 'harmless', syntax, why })
}

function restricting(
  syntax: Syntax,
  names: string,
  why: string,
  isNeutral?: (value: Value) => boolean,
): Entry[] {
  return each(names, { kind: 'restricting', syntax, why, isNeutral: isNeutral ?? (() => false) })
}

const isOff = (value: Value): boolean => value === false
const LOGGING = 'Grapevine logs to standard error; see log.level and log.format'
const STORAGE = 'Grapevine always persists to node.dataDir and does not read Mosquitto’s database'
const TUNING = 'Grapevine has no such setting'
const PEM_ONLY = 'Grapevine reads private keys from PEM files only'

/** The directives that show a file to be for Mosquitto 2.1, because 2.0 rejects them. */
export const SINCE_21: ReadonlySet<string> = new Set(
  `global_plugin plugin_load plugin_use listener_allow_anonymous listener_auto_id_prefix accept_protocol_versions enable_proxy_protocol
   proxy_protocol_v2_require_tls enable_control_api global_max_clients global_max_connections disable_client_cert_date_checks
   max_topic_alias_broker packet_buffer_size websockets_origin`.split(/\s+/),
)

/** The rule for each directive, except `plugin_opt_*` and `auth_opt_*`, which parse-conf.ts matches by prefix. */
export const DIRECTIVES: ReadonlyMap<string, Rule> = new Map([
  ...converted('structure', text, 'listener include_dir bind_address'),
  ...converted('structure', text, 'plugin auth_plugin global_plugin plugin_load plugin_use'),
  ...converted('structure', integer(1, 65_535), 'port'),
  ...converted('structure', boolean, 'per_listener_settings'),
  ...converted('access', boolean, 'allow_anonymous'),
  ...converted('access', text, 'password_file acl_file'),
  ...converted('listener', text, 'bind_interface certfile keyfile cafile capath crlfile'),
  ...converted('listener', boolean, 'require_certificate use_identity_as_username listener_allow_anonymous'),
  ...converted('listener', oneOf('mqtt', 'websockets', 'http_api'), 'protocol'),
  ...converted('listener', oneOf('ipv4', 'ipv6'), 'socket_domain'),
  ...converted('listener', integer(), 'max_connections'),
  ...converted('listener', integer(0, 65_535), 'max_topic_alias'),
  ...converted('listener', integer(1, 2), 'enable_proxy_protocol'),
  ...converted('global', integer(), 'global_max_connections max_queued_messages max_queued_bytes'),
  ...converted('global', integer(undefined, 65_535), 'max_inflight_messages'),
  ...converted('global', integer(0, 65_535), 'max_keepalive sys_interval'),
  ...converted('global', integer(20), 'max_packet_size'),
  ...converted('global', integer(0, 268_435_455), 'message_size_limit'),
  ...converted('global', duration, 'persistent_client_expiration'),
  ...converted('global', boolean, 'retain_available check_retain_source queue_qos0_messages'),

  ...harmless(boolean, 'connection_messages log_timestamp', LOGGING),
  ...harmless(text, 'log_dest log_facility log_timestamp_format log_type websockets_log_level', LOGGING),
  ...harmless(boolean, 'persistence retained_persistence autosave_on_changes', STORAGE),
  ...harmless(text, 'persistence_file persistence_location autosave_interval', STORAGE),
  ...harmless(text, 'pid_file user memory_limit', 'set this in the service manager or container'),
  ...harmless(
    text,
    'auto_id_prefix listener_auto_id_prefix',
    'Grapevine assigns client ids in its own format',
  ),
  ...harmless(text, 'http_dir', 'Grapevine serves no static files'),
  ...harmless(boolean, 'enable_control_api', 'use the admin API'),
  ...harmless(boolean, 'disable_client_cert_date_checks', 'Grapevine always refuses expired certificates'),
  ...harmless(boolean, 'allow_duplicate_messages upgrade_outgoing_qos', TUNING),
  ...harmless(boolean, 'set_tcp_nodelay auth_plugin_deny_special_chars', TUNING),
  ...harmless(text, 'dhparamfile max_inflight_bytes max_topic_alias_broker packet_buffer_size', TUNING),
  ...harmless(text, 'retain_expiry_interval retry_interval websockets_headers_size', TUNING),
  ...each(
    `connection address addresses bridge_alpn bridge_attempt_unsubscribe bridge_bind_address bridge_cafile bridge_capath
     bridge_certfile bridge_ciphers bridge_ciphers_tls1.3 bridge_identity bridge_insecure bridge_keyfile bridge_max_packet_size
     bridge_max_topic_alias bridge_outgoing_retain bridge_protocol_version bridge_psk bridge_receive_maximum bridge_reload_type
     bridge_require_ocsp bridge_session_expiry_interval bridge_tcp_keepalive bridge_tcp_user_timeout bridge_tls_use_os_certs
     bridge_tls_version cleansession clientid idle_timeout keepalive_interval local_cleansession local_clientid local_password
     local_username notification_topic notifications notifications_local_only password remote_clientid remote_password
     remote_username restart_timeout round_robin start_type threshold topic try_private username`,
    { kind: 'bridge', syntax: text },
  ),

  ...restricting(text, 'accept_protocol_versions', 'Grapevine cannot refuse an MQTT version', value => {
    const versions = String(value).split(/[, \t]/)
    return ['3', '4', '5'].every(version => versions.includes(version))
  }),
  ...restricting(
    boolean,
    'allow_zero_length_clientid',
    'Grapevine accepts empty client ids',
    value => value === true,
  ),
  ...restricting(
    text,
    'clientid_prefixes',
    'Grapevine cannot require a client id prefix; use passwords or certificates',
  ),
  ...restricting(
    boolean,
    'use_username_as_clientid',
    'Grapevine keeps the client id that a client sends',
    isOff,
  ),
  ...restricting(text, 'mount_point', 'Grapevine cannot confine a listener to a topic prefix; use an ACL'),
  ...restricting(integer(0, 2), 'max_qos maximum_qos', 'Grapevine always allows QoS 2', value => value === 2),
  ...restricting(
    integer(),
    'global_max_clients',
    'Grapevine limits connections, not sessions; use global_max_connections',
    value => Number(value) <= 0,
  ),
  ...restricting(
    text,
    'websockets_origin',
    'Grapevine does not check the Origin header; check it in a proxy',
  ),
  ...restricting(
    boolean,
    'proxy_protocol_v2_require_tls',
    'Grapevine does not read TLS details from a PROXY header',
    isOff,
  ),
  ...restricting(
    boolean,
    'use_subject_as_username',
    'Grapevine cannot use a whole certificate subject as the user name; use use_identity_as_username',
    isOff,
  ),
  ...restricting(text, 'psk_file psk_hint', 'Grapevine does not support TLS-PSK; use certificates'),
  ...restricting(text, 'ciphers ciphers_tls1.3', 'Grapevine offers the default cipher suites of Node.js'),
  ...restricting(text, 'tls_version', 'Grapevine accepts both TLS 1.2 and TLS 1.3', value =>
    /^tlsv1(\.[12])?$/.test(String(value)),
  ),
  ...restricting(text, 'tls_engine tls_engine_kpass_sha1', PEM_ONLY),
  ...restricting(text, 'tls_keyform', PEM_ONLY, value => value === 'pem'),
])
