// The node's JSON, as far as the page reads it. No browser loads this file.

/**
 * @typedef {{version: number, author: string, message: string, time_ms: number}} Release
 * @typedef {{stale: boolean, age_ms: number | null, text: string}} Freshness
 * @typedef {{id: string, cause: string, version: number, by: string, reason: string, time_ms: number, text: string, gives?: string, ends_with?: number | null}} Pin
 * @typedef {{ids: string[], by: string, message: string, time_ms: number, paused: boolean, ticket: string}} Queued
 * @typedef {{path: string, rule: string, message: string, id?: string, field?: string}} Finding
 * @typedef {Error & {status?: number, reason?: string, fact?: string, remedies?: string[], findings?: Finding[], inDoubt?: boolean}} Refusal
 * @typedef {object} Session
 * @property {string} operator
 * @property {boolean} may_publish
 * @property {string[]} environments
 * @property {{name: string, form: Abilities}[]} formats
 * @property {string[]} [opaque_formats] Their documents have no objects.
 */

/**
 * @typedef {object} Row
 * @property {string} id
 * @property {string} name
 * @property {string} kind
 * @property {string} role `flag`, `segment` or `other`.
 * @property {string} digest
 * @property {string} summary
 * @property {string | null} reach `nobody`, `some` or `everybody`.
 * @property {string} description
 * @property {boolean | null} enabled Null if the object has no switch.
 * @property {boolean} stopped
 * @property {string | null} fault Why nodes cannot evaluate it.
 * @property {boolean | null} elsewhere The switch in the regions that a rollout has not reached, if it differs.
 * @property {string[]} targets
 * @property {(Release & {reason: string}) | null} last_change
 * @property {Pin[]} pins
 */

/**
 * @typedef {object} Listing
 * @property {Release | null} release Null in an empty environment.
 * @property {string | null} format
 * @property {"git" | "mirror"} [owner] Where its flags come from.
 * @property {Row[]} objects
 * @property {boolean} more
 * @property {number} total
 * @property {string[]} regions Those that the running rollout has reached.
 * @property {string[]} targets
 * @property {Pin[]} pins
 * @property {{kind: string, role: string, count: number}[]} counts
 * @property {boolean} last_changes_pending
 * @property {boolean} faults_pending
 * @property {Freshness} freshness
 * @property {{version: number} | null} rollout
 * @property {Queued[]} queue
 */

/**
 * @typedef {object} Found
 * @property {Release} release
 * @property {(Row & {text: string, rules: Model | null, nested?: string[]}) | null} object Null for a target or an ID list, which has only references.
 * @property {{from: string, to: string}[]} to_it
 * @property {{from: string, to: string}[]} from_it
 * @property {Pin[]} pins
 */

/**
 * @typedef {object} Condition
 * @property {string} kind `attribute`, `segment` or `custom`.
 * @property {string} [attribute]
 * @property {string} [operator]
 * @property {string[]} [values]
 * @property {string} [segment]
 * @property {boolean} [negated]
 * @property {string} [json]
 * @property {string} [sentence]
 */

/**
 * The page keeps a share that is no number as it was typed, and never sends it.
 * @typedef {{share: number | string, gives: string}} Part
 * @typedef {Part & {id?: string, conditions: Condition[], also?: Part[], custom?: string | null, sentence?: string, group_share?: number}} Rule
 */

/**
 * The rules of a flag or a segment, in every format.
 * @typedef {object} Model
 * @property {string} kind `flag` or `segment`.
 * @property {string} description
 * @property {string} value_type
 * @property {{name: string, value: string}[]} variants Each value is a JSON text.
 * @property {string[]} targets
 * @property {Rule[]} rules
 * @property {string | null} otherwise
 * @property {string} [safe_value] JSON. Empty removes it.
 * @property {string} otherwise_sentence
 * @property {string[]} notes
 * @property {string} summary
 * @property {string} [code]
 */

/**
 * What the form may offer in the environment's format.
 * @typedef {object} Abilities
 * @property {string[]} value_types
 * @property {{name: string, words: string, takes: string}[]} operators
 * @property {string[]} attributes The user's id is the first.
 * @property {boolean} negates_segments
 * @property {boolean} splits
 * @property {boolean} names_variants
 * @property {boolean} sets_otherwise
 * @property {boolean} falls_through
 * @property {boolean} describes_segments
 * @property {number | null} max_segment_rules
 */

/**
 * @typedef {object} Changed
 * @property {string} id
 * @property {string} effect
 * @property {string} before
 * @property {string} after
 * @property {{before: string, after: string}} [elsewhere] In the regions that the rollout has not reached.
 * @property {"on" | "off" | null} switch
 * @property {string[]} dependents
 * @property {number} dependents_total
 * @property {Model | null} [rules]
 * @property {string} [text]
 */

/**
 * The answer to a change or a dry run.
 * @typedef {object} Outcome
 * @property {Release | null} release
 * @property {number} newest_version
 * @property {Changed[]} changed
 * @property {Finding[]} warnings
 * @property {{id: string, gives: string}[]} [stops]
 * @property {{name: string, keys: number}[]} targets
 * @property {string} diff
 * @property {number} blocks_for_ms
 * @property {string} rollout
 * @property {Freshness} freshness
 * @property {{behind_version: number, others: number, begins_in_ms: number | null} | null} [queued]
 */

/**
 * @typedef {Release & {change: string, action?: string, is_staged?: boolean, operator_message: string, reason?: string, origin?: string, before?: string, after?: string, previous_version?: number}} Entry
 * @typedef {{entries: Entry[], next_before: number | null, oldest_version: number}} History
 */

/**
 * @typedef {object} Difference
 * @property {string} id
 * @property {string} name
 * @property {string} role
 * @property {string} state `differs`, `only_source` or `only_destination`.
 * @property {string | null} source
 * @property {string | null} destination
 * @property {boolean | null} source_enabled
 * @property {string[]} needs
 */

/**
 * @typedef {object} Comparison
 * @property {number} destination_version
 * @property {string} format
 * @property {number} alike
 * @property {number} total
 * @property {Difference[]} differences
 * @property {string[]} [differing] Objects that the copies use, which differ and are not copied.
 * @property {{id: string, text: string}[]} [copies]
 */

/**
 * @typedef {object} Trial
 * @property {string} outcome
 * @property {unknown} [value]
 * @property {string} gets
 * @property {string} because
 * @property {{number: number, result: string, because: string}[]} rules
 * @property {{name: string, kind: string}[]} attributes
 * @property {Alternative[]} [alternatives] If the result depends on flagd's provider.
 */

/** @typedef {Pick<Trial, "outcome" | "value" | "gets" | "because"> & {fractional_hash: string, providers: string}} Alternative */

/** @typedef {{regions: string[], target: number, serves: number | null, nodes: number | null, result: string, bake_ms: number}} Stage */

/**
 * @typedef {object} Rollout
 * @property {string} project
 * @property {string} environment
 * @property {number} version
 * @property {string} state
 * @property {number} stage From 1.
 * @property {Stage[]} stages
 * @property {number} bake_ms
 * @property {number} baked_ms
 * @property {boolean} confirm
 * @property {string} reason
 * @property {string} operator
 * @property {string} hold
 * @property {string} dry_run
 * @property {boolean} stands_still The node reaches no leader, so `hold` is unknown.
 * @property {string[]} [carries] The first ids of the objects that it changes. Only the flags page has them.
 * @property {number} [carries_total]
 */

/**
 * What a view gets from the page.
 * @typedef {object} Page
 * @property {Session} session
 * @property {import("./environment.js").Environment} environment
 * @property {import("./environment.js").Environment[]} siblings The other environments of the project.
 * @property {import("./watch.js").Watch} watch
 * @property {URLSearchParams} address
 * @property {AbortSignal} signal Aborts when the person leaves the view.
 * @property {(address: string) => Promise<void>} go
 */

export {};
