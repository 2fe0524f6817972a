// The node's JSON, as far as the page reads it. No browser loads this file.

/**
 * @typedef {{version: number, author: string, message: string, time_ms: number}} Release
 * @typedef {{stale: boolean, age_ms: number | null, text: string}} Freshness
 * @typedef {{id: string, cause: string, version: number, by: string, reason: string, time_ms: number, text: string, gives?: string, ends_with?: number | null}} Pin
 * @typedef {{path: string, rule: string, message: string, id?: string, field?: string}} Finding
 * @typedef {Error & {status?: number, reason?: string, fact?: string, remedies?: string[], other_facts?: string[], findings?: Finding[], quorum_lost?: boolean, inDoubt?: boolean}} Refusal
 */

/**
 * @typedef {object} SessionFacts
 * @property {string} operator
 * @property {string} principal Stays the same when the person signs in again, or rotates their token.
 * @property {boolean} may_administer The whole cluster.
 * @property {{name: string, may_administer: boolean, environments: Rights[]}[]} projects
 * @property {{name: string, form: Abilities}[]} formats
 * @property {string[]} opaque_formats Their documents have no objects.
 * @typedef {{name: string} & Record<"needs_approvals" | "may_publish" | "may_override" | "may_approve" | "may_administer", boolean>} Rights
 */

/**
 * @typedef {object} Queued
 * @property {number} number
 * @property {string[]} ids
 * @property {string} by
 * @property {boolean} [is_own]
 * @property {boolean} [is_closing] No pause holds it back.
 * @property {string} message
 * @property {number} time_ms
 * @property {boolean} paused
 * @property {"rollout" | "resume" | "approval" | "time" | "bake" | "check"} waits_for
 * @property {number | null} wait_ends_ms
 * @property {string | null} why It is paused or was dropped.
 * @property {number | null} halted_ms When it was paused or dropped.
 * @property {string | null} approved_by
 * @property {string} overrides
 * @property {number} steps_done
 * @property {{not_before_ms: number | null, changes: {description: string, before: string, after: string}[]}[]} steps
 * @property {{shares: number[], bake_ms: number, check: string | null} | null} ramp
 * @typedef {{name: string, version: number, rollout: number | null, newest_stop: number | null, queue: Queued[], dropped: Queued[]}} Pending
 * @typedef {{environments: Pending[], freshness: Freshness}} ProjectNews
 */

/**
 * `unconfirmed` names the nodes and edges that may not have a version, and `clients` counts. Each is null if there are none.
 * @typedef {{verdict: string, unconfirmed: string | null, clients: string | null, is_counting: boolean}} Arrival
 */

/**
 * @typedef {{id: string, prefix: string, label: string, kind: string, targets: string[], created_at_ms: number, expires_at_ms: number | null, last_used_at_ms: number | null}} Key
 * @typedef {{host: string, grpc_port: number, http_port: number, is_tls: boolean}} Addresses
 * @typedef {{keys: Key[], missing_nodes: number[], addresses: Addresses}} Keys
 * @typedef {{project: string, environment: string, by: string, reason: string, time_ms: number, kept_until_ms: number}} Deleted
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
 * @property {boolean} needs_stop_value
 * @property {string | null} safe_value The JSON that it declares as safe.
 * @property {number} [last_used_ms]
 * @property {string | null} fault Why nodes cannot evaluate it.
 * @property {boolean | null} elsewhere The switch in the regions that a rollout has not reached, if it differs.
 * @property {string[]} targets
 * @property {(Release & {reason: string, change: string}) | null} last_change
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
 * @property {string} format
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
 * @typedef {{name: string, weight: number, payload?: {type: string, value: string}}} WeightedVariant
 * @typedef {Part & {id?: string, conditions: Condition[], also?: Part[], variants?: WeightedVariant[], custom?: string | null, sentence?: string, group_share?: number}} Rule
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
 * @property {string} [stored_id] Set if `id` is that of a draft.
 * @property {string} effect
 * @property {string} [description]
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
 * @property {{behind_version: number, others: number, begins_in_ms: number | null, change: Queued | null} | null} [queued]
 */

/**
 * @typedef {Release & {change: string, action?: string, is_staged?: boolean, operator_message: string, reason?: string, origin?: string, descriptions?: string[], previous_version?: number}} Entry
 * @typedef {{entries: Entry[], next_before: number | null, oldest_version: number}} History
 */

/**
 * A record of the audit log.
 * @typedef {object} Activity
 * @property {number} time_ms
 * @property {string} action
 * @property {string} title Empty for an ordinary publish.
 * @property {string | null} environment
 * @property {string} actor
 * @property {string} author That of the queued change, or else the actor.
 * @property {string} approver
 * @property {string} reason
 * @property {string} what
 * @property {number | null} change
 * @property {number | null} rollout
 * @property {number | null} version
 * @property {string[]} ids
 * @property {(Described & {origin: string | null, is_staged: boolean, elsewhere: Described | null}) | null} release
 * @typedef {{previous_version: number | null, objects: {id: string, change: string, description: string}[], total: number}} Described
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
 * @property {CopyRemark[]} [remarks]
 */

/** @typedef {{id: string, kind: string, text: string}} CopyRemark How a copy differs from its source. */

/**
 * @typedef {object} Trial
 * @property {string} outcome
 * @property {unknown} [value]
 * @property {string} gets
 * @property {string} because
 * @property {{number: number, result: string, because: string}[]} rules
 * @property {{name: string, kind: string}[]} attributes
 */

/** @typedef {{regions: string[], target: number, serves: number | null, nodes: number | null, clients: number | null, updated_clients: number | null, result: string, bake_ms: number}} Stage */

/**
 * @typedef {object} Rollout
 * @property {string} project
 * @property {string} environment
 * @property {number} version
 * @property {number} newest_version
 * @property {number} from_version
 * @property {string} author
 * @property {string} message
 * @property {string} policy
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
 * @property {string[]} [carries] The first ids of the objects that it changes. The cluster's messages lack them.
 * @property {number} [carries_total]
 */

/**
 * A node of the cluster. Its `service` is null if it does not answer.
 * @typedef {object} Member
 * @property {number} id
 * @property {string} region
 * @property {string} zone
 * @property {string} role
 * @property {boolean} is_leader
 * @property {boolean} healthy
 * @property {string | null} service
 * @property {string} [problem]
 * @property {number} term
 * @property {number} applied_index
 * @property {number} lag
 * @property {number} streams
 * @property {number | null} staleness_ms
 * @property {{round_trips: {node: number, micros: number}[]} | null} vitals
 */

/**
 * @typedef {{subject: string, severity: string, seen: string, advice: string, runbook?: string, nodes?: number[]}} Diagnosis
 * @typedef {Record<"admitted_per_second" | "refused_per_second" | "refused_streams_per_second" | "refused_light_per_second", number>} Rates
 * @typedef {Rates & Record<"environment" | "key" | "key_label" | "address", string | null> & {nodes: string[], limits: string[]}} Source
 * @typedef {object} Cluster
 * @property {{cluster_id: string, nodes: Member[], answered_by: number}} status
 * @property {number} now_ms
 * @property {Diagnosis[]} diagnoses
 * @property {Freshness} freshness
 * @property {{sources: Source[], uncounted: string[]}} traffic
 * @property {string | null} traffic_note
 */

/**
 * `served` has the version of each environment, by the id of the node.
 * @typedef {{name: string, version: number, newest: Release | null, rollout: Rollout | null}} Head
 * @typedef {{name: string, served: Record<number, Record<string, number>>, environments: Head[]}} Versions
 * @typedef {Release & {project: string, environment: string}} Latest
 * @typedef {Record<"kind" | "environment" | "name" | "who" | "detail", string> & {time_ms: number, node: number | null}} LiveEvent
 */

/**
 * A level without a region and a project is the sum of all.
 * @typedef {object} Level
 * @property {string} slo
 * @property {string | null} region
 * @property {string | null} project
 * @property {number | null} good_ratio
 * @property {number} budget_left
 * @property {Record<string, number>} burn_rates By window.
 * @property {"page" | "ticket"} [alert]
 * @typedef {{objectives: {slo: string, target: number}[], levels: Level[]}} Levels
 */

/**
 * What a place gets from the router.
 * @typedef {object} Visit
 * @property {import("./session.js").Session} session
 * @property {import("./project-watch.js").ProjectWatch | null} project
 * @property {URLSearchParams} address
 * @property {AbortSignal} signal Aborts when the person leaves the view.
 * @property {(address: string) => Promise<void>} go
 * @typedef {Visit & {project: import("./project-watch.js").ProjectWatch}} ProjectVisit
 */

/**
 * What a place returns. `where` goes into the tab's title, and `watch` is the source of the view if that is not the project.
 * @typedef {{view: HTMLElement, where?: string, watch?: import("./flags/watch.js").Watch, onShown?: () => void}} Shown
 */

/**
 * What a view of flags gets. `siblings` are the other environments of the project.
 * @typedef {import("./flags/environment.js").Environment} Environment
 * @typedef {ProjectVisit & {environment: Environment, siblings: Environment[], watch: import("./flags/watch.js").Watch}} Page
 */

export {};
