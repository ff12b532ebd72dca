// Generated from crates/internal/ops/openapi.json by `npm run types`. Do not edit.

export interface paths {
    "/api": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /** the routes of this API */
        get: {
            parameters: {
                query?: never;
                header?: never;
                path?: never;
                cookie?: never;
            };
            requestBody?: never;
            responses: {
                /** @description Success. */
                200: {
                    headers: {
                        [name: string]: unknown;
                    };
                    content: {
                        "application/json": components["schemas"]["RouteInfo"][];
                    };
                };
                /** @description Failure. */
                default: {
                    headers: {
                        [name: string]: unknown;
                    };
                    content: {
                        "application/json": components["schemas"]["ErrorBody"];
                    };
                };
            };
        };
        put?: never;
        post?: never;
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/openapi.json": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /** the OpenAPI description of this API */
        get: {
            parameters: {
                query?: never;
                header?: never;
                path?: never;
                cookie?: never;
            };
            requestBody?: never;
            responses: {
                /** @description Success. */
                200: {
                    headers: {
                        [name: string]: unknown;
                    };
                    content: {
                        "application/json": unknown;
                    };
                };
                /** @description Failure. */
                default: {
                    headers: {
                        [name: string]: unknown;
                    };
                    content: {
                        "application/json": components["schemas"]["ErrorBody"];
                    };
                };
            };
        };
        put?: never;
        post?: never;
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/session": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /** the caller, and whether the caller may make changes here */
        get: {
            parameters: {
                query?: never;
                header?: never;
                path?: never;
                cookie?: never;
            };
            requestBody?: never;
            responses: {
                /** @description Success. */
                200: {
                    headers: {
                        [name: string]: unknown;
                    };
                    content: {
                        "application/json": components["schemas"]["Session"];
                    };
                };
                /** @description Failure. */
                default: {
                    headers: {
                        [name: string]: unknown;
                    };
                    content: {
                        "application/json": components["schemas"]["ErrorBody"];
                    };
                };
            };
        };
        put?: never;
        post?: never;
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/node": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /** this node's readiness, with the reasons if it is not ready */
        get: {
            parameters: {
                query?: never;
                header?: never;
                path?: never;
                cookie?: never;
            };
            requestBody?: never;
            responses: {
                /** @description Success. */
                200: {
                    headers: {
                        [name: string]: unknown;
                    };
                    content: {
                        "application/json": components["schemas"]["Node"];
                    };
                };
                /** @description Failure. */
                default: {
                    headers: {
                        [name: string]: unknown;
                    };
                    content: {
                        "application/json": components["schemas"]["ErrorBody"];
                    };
                };
            };
        };
        put?: never;
        post?: never;
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/watch": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /** a stream of changes to brokers, leaders, ISRs and lag, one JSON object per line */
        get: {
            parameters: {
                query?: never;
                header?: never;
                path?: never;
                cookie?: never;
            };
            requestBody?: never;
            responses: {
                /** @description Success. */
                200: {
                    headers: {
                        [name: string]: unknown;
                    };
                    content: {
                        "application/x-ndjson": unknown;
                    };
                };
                /** @description Failure. */
                default: {
                    headers: {
                        [name: string]: unknown;
                    };
                    content: {
                        "application/json": components["schemas"]["ErrorBody"];
                    };
                };
            };
        };
        put?: never;
        post?: never;
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/overview": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /** cluster health, brokers, quorum and unhealthy partitions; this node's traffic */
        get: {
            parameters: {
                query?: never;
                header?: never;
                path?: never;
                cookie?: never;
            };
            requestBody?: never;
            responses: {
                /** @description Success. */
                200: {
                    headers: {
                        [name: string]: unknown;
                    };
                    content: {
                        "application/json": components["schemas"]["Overview"];
                    };
                };
                /** @description Failure. */
                default: {
                    headers: {
                        [name: string]: unknown;
                    };
                    content: {
                        "application/json": components["schemas"]["ErrorBody"];
                    };
                };
            };
        };
        put?: never;
        post?: never;
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/problems": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /** the cluster's problems, worst first; the failures that it survives; key figures */
        get: {
            parameters: {
                query?: never;
                header?: never;
                path?: never;
                cookie?: never;
            };
            requestBody?: never;
            responses: {
                /** @description Success. */
                200: {
                    headers: {
                        [name: string]: unknown;
                    };
                    content: {
                        "application/json": components["schemas"]["Diagnosis"];
                    };
                };
                /** @description Failure. */
                default: {
                    headers: {
                        [name: string]: unknown;
                    };
                    content: {
                        "application/json": components["schemas"]["ErrorBody"];
                    };
                };
            };
        };
        put?: never;
        post?: never;
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/recovery": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /** backups and mirrors, with the age of their last points */
        get: {
            parameters: {
                query?: never;
                header?: never;
                path?: never;
                cookie?: never;
            };
            requestBody?: never;
            responses: {
                /** @description Success. */
                200: {
                    headers: {
                        [name: string]: unknown;
                    };
                    content: {
                        "application/json": components["schemas"]["Recovery"];
                    };
                };
                /** @description Failure. */
                default: {
                    headers: {
                        [name: string]: unknown;
                    };
                    content: {
                        "application/json": components["schemas"]["ErrorBody"];
                    };
                };
            };
        };
        put?: never;
        post?: never;
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/tables": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /** Iceberg tables, with their lag and problems */
        get: {
            parameters: {
                query?: never;
                header?: never;
                path?: never;
                cookie?: never;
            };
            requestBody?: never;
            responses: {
                /** @description Success. */
                200: {
                    headers: {
                        [name: string]: unknown;
                    };
                    content: {
                        "application/json": components["schemas"]["TableList"];
                    };
                };
                /** @description Failure. */
                default: {
                    headers: {
                        [name: string]: unknown;
                    };
                    content: {
                        "application/json": components["schemas"]["ErrorBody"];
                    };
                };
            };
        };
        put?: never;
        post?: never;
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/history": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /** throughput, latency, disk usage and lag over the last hour */
        get: {
            parameters: {
                query?: {
                    /** @description Limits the traffic, latency and disk usage to one broker, and omits the lag. */
                    node?: number | null;
                };
                header?: never;
                path?: never;
                cookie?: never;
            };
            requestBody?: never;
            responses: {
                /** @description Success. */
                200: {
                    headers: {
                        [name: string]: unknown;
                    };
                    content: {
                        "application/json": components["schemas"]["ClusterHistory"];
                    };
                };
                /** @description Failure. */
                default: {
                    headers: {
                        [name: string]: unknown;
                    };
                    content: {
                        "application/json": components["schemas"]["ErrorBody"];
                    };
                };
            };
        };
        put?: never;
        post?: never;
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/groups/{group}/history": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /** a group's lag over the last hour */
        get: {
            parameters: {
                query?: never;
                header?: never;
                path: {
                    group: string;
                };
                cookie?: never;
            };
            requestBody?: never;
            responses: {
                /** @description Success. */
                200: {
                    headers: {
                        [name: string]: unknown;
                    };
                    content: {
                        "application/json": components["schemas"]["LagSeries"];
                    };
                };
                /** @description Failure. */
                default: {
                    headers: {
                        [name: string]: unknown;
                    };
                    content: {
                        "application/json": components["schemas"]["ErrorBody"];
                    };
                };
            };
        };
        put?: never;
        post?: never;
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/topics": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /** topics, with their size, rates, cleanup policy and health */
        get: {
            parameters: {
                query?: {
                    /** @description Text that the name must contain, in any case. */
                    search?: string | null;
                    /** @description If present, with any value, internal topics are included. */
                    internal?: string | null;
                    sort?: "name" | "partitions" | "replication_factor" | "status" | "size" | "remote_size" | "records" | "cleanup_policy" | "records_in" | "bytes_in" | "bytes_out" | null;
                    /** @description By default, text ascends and numbers descend. */
                    order?: "asc" | "desc" | null;
                    offset?: number | null;
                    /** @description 50 by default, 500 at most. */
                    limit?: number | null;
                };
                header?: never;
                path?: never;
                cookie?: never;
            };
            requestBody?: never;
            responses: {
                /** @description Success. */
                200: {
                    headers: {
                        [name: string]: unknown;
                    };
                    content: {
                        "application/json": components["schemas"]["TopicList"];
                    };
                };
                /** @description Failure. */
                default: {
                    headers: {
                        [name: string]: unknown;
                    };
                    content: {
                        "application/json": components["schemas"]["ErrorBody"];
                    };
                };
            };
        };
        put?: never;
        post?: never;
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/topics/{topic}": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /** partitions of a topic: leader, replicas, ISR, offsets, size */
        get: {
            parameters: {
                query?: {
                    sort?: "partition" | "leader" | "status" | "records" | "size" | "remote_size" | "upload_lag" | null;
                    /** @description Ascending by default. */
                    order?: "asc" | "desc" | null;
                    offset?: number | null;
                    /** @description 200 by default, 1,000 at most. */
                    limit?: number | null;
                };
                header?: never;
                path: {
                    topic: string;
                };
                cookie?: never;
            };
            requestBody?: never;
            responses: {
                /** @description Success. */
                200: {
                    headers: {
                        [name: string]: unknown;
                    };
                    content: {
                        "application/json": components["schemas"]["TopicPage"];
                    };
                };
                /** @description Failure. */
                default: {
                    headers: {
                        [name: string]: unknown;
                    };
                    content: {
                        "application/json": components["schemas"]["ErrorBody"];
                    };
                };
            };
        };
        put?: never;
        post?: never;
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/topics/{topic}/producers": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /** active producers and open transactions of a topic */
        get: {
            parameters: {
                query?: {
                    offset?: number | null;
                    /** @description 50 by default, 500 at most. */
                    limit?: number | null;
                };
                header?: never;
                path: {
                    topic: string;
                };
                cookie?: never;
            };
            requestBody?: never;
            responses: {
                /** @description Success. */
                200: {
                    headers: {
                        [name: string]: unknown;
                    };
                    content: {
                        "application/json": components["schemas"]["TopicProducers"];
                    };
                };
                /** @description Failure. */
                default: {
                    headers: {
                        [name: string]: unknown;
                    };
                    content: {
                        "application/json": components["schemas"]["ErrorBody"];
                    };
                };
            };
        };
        put?: never;
        post?: never;
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/topics/{topic}/create": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        put?: never;
        /** creates a topic */
        post: {
            parameters: {
                query?: {
                    /** @description If present, with any value, the change is only validated and previewed. */
                    dry_run?: boolean;
                    /** @description The `state` of a preview. If it no longer holds, nothing is changed, and the status is 412. */
                    if_state?: string;
                };
                header?: never;
                path: {
                    /** @description The topic's name. */
                    topic: string;
                };
                cookie?: never;
            };
            requestBody?: {
                content: {
                    "application/json": {
                        /**
                         * Format: int32
                         * @description `num.partitions` by default.
                         */
                        partitions?: number | null;
                        /**
                         * Format: int16
                         * @description `default.replication.factor` by default.
                         */
                        replication_factor?: number | null;
                        /** @description Topic configuration, such as `retention.ms`. */
                        configs?: {
                            [key: string]: string;
                        } | null;
                    };
                };
            };
            responses: {
                /** @description Success. */
                200: {
                    headers: {
                        [name: string]: unknown;
                    };
                    content: {
                        "application/json": components["schemas"]["ChangeOfTopicCreated"];
                    };
                };
                /** @description Failure. */
                default: {
                    headers: {
                        [name: string]: unknown;
                    };
                    content: {
                        "application/json": components["schemas"]["ErrorBody"];
                    };
                };
            };
        };
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/topics/{topic}/add-partitions": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        put?: never;
        /** adds partitions to a topic */
        post: {
            parameters: {
                query?: {
                    /** @description If present, with any value, the change is only validated and previewed. */
                    dry_run?: boolean;
                    /** @description The `state` of a preview. If it no longer holds, nothing is changed, and the status is 412. */
                    if_state?: string;
                };
                header?: never;
                path: {
                    /** @description The topic's name. */
                    topic: string;
                };
                cookie?: never;
            };
            requestBody?: {
                content: {
                    "application/json": {
                        /**
                         * Format: int32
                         * @description The new total number of partitions.
                         */
                        partitions: number;
                    };
                };
            };
            responses: {
                /** @description Success. */
                200: {
                    headers: {
                        [name: string]: unknown;
                    };
                    content: {
                        "application/json": components["schemas"]["ChangeOfTopicGrown"];
                    };
                };
                /** @description Failure. */
                default: {
                    headers: {
                        [name: string]: unknown;
                    };
                    content: {
                        "application/json": components["schemas"]["ErrorBody"];
                    };
                };
            };
        };
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/topics/{topic}/delete-records": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        put?: never;
        /** deletes the oldest records of a topic or partition */
        post: {
            parameters: {
                query?: {
                    /** @description If present, with any value, the change is only validated and previewed. */
                    dry_run?: boolean;
                    /** @description The `state` of a preview. If it no longer holds, nothing is changed, and the status is 412. */
                    if_state?: string;
                };
                header?: never;
                path: {
                    /** @description The topic's name. */
                    topic: string;
                };
                cookie?: never;
            };
            requestBody?: {
                content: {
                    "application/json": {
                        /**
                         * Format: int32
                         * @description All partitions by default.
                         */
                        partition?: number | null;
                        /** @description Deletes everything up to the high watermark. */
                        all?: boolean | null;
                        /** @description The first offset to keep, in decimal. Requires `partition`. */
                        before_offset?: string | null;
                        /**
                         * Format: int64
                         * @description Deletes up to the first record with this timestamp or a later one.
                         */
                        before_ms?: number | null;
                        /**
                         * @description The `new_start_offset` of each partition in a preview, in decimal. If given, records from these offsets on and
                         *     in other partitions are kept, so nothing that arrived after the preview is deleted.
                         */
                        previewed_offsets?: {
                            [key: string]: string;
                        } | null;
                    };
                };
            };
            responses: {
                /** @description Success. */
                200: {
                    headers: {
                        [name: string]: unknown;
                    };
                    content: {
                        "application/json": components["schemas"]["ChangeOfRecordsDeleted"];
                    };
                };
                /** @description Failure. */
                default: {
                    headers: {
                        [name: string]: unknown;
                    };
                    content: {
                        "application/json": components["schemas"]["ErrorBody"];
                    };
                };
            };
        };
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/topics/{topic}/delete": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        put?: never;
        /** deletes a topic */
        post: {
            parameters: {
                query?: {
                    /** @description If present, with any value, the change is only validated and previewed. */
                    dry_run?: boolean;
                    /** @description The `state` of a preview. If it no longer holds, nothing is changed, and the status is 412. */
                    if_state?: string;
                };
                header?: never;
                path: {
                    /** @description The topic's name. */
                    topic: string;
                };
                cookie?: never;
            };
            requestBody?: {
                content: {
                    "application/json": Record<string, never>;
                };
            };
            responses: {
                /** @description Success. */
                200: {
                    headers: {
                        [name: string]: unknown;
                    };
                    content: {
                        "application/json": components["schemas"]["ChangeOfTopicDeleted"];
                    };
                };
                /** @description Failure. */
                default: {
                    headers: {
                        [name: string]: unknown;
                    };
                    content: {
                        "application/json": components["schemas"]["ErrorBody"];
                    };
                };
            };
        };
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/topics/{topic}/messages": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /** records of a topic, the newest first */
        get: {
            parameters: {
                query?: {
                    /** @description The only partition to read. */
                    partition?: number | null;
                    /**
                     * @description `latest` (the default) reads backward from the end. `earliest`, an offset, or `@` and milliseconds since 1970
                     *     read forward.
                     */
                    from?: string | null;
                    /** @description Text that the key, the value or a header must contain. */
                    contains?: string | null;
                    /** @description The maximum number of records: 50 by default, at most 500. */
                    limit?: number | null;
                };
                header?: never;
                path: {
                    topic: string;
                };
                cookie?: never;
            };
            requestBody?: never;
            responses: {
                /** @description Success. */
                200: {
                    headers: {
                        [name: string]: unknown;
                    };
                    content: {
                        "application/json": components["schemas"]["Messages"];
                    };
                };
                /** @description Failure. */
                default: {
                    headers: {
                        [name: string]: unknown;
                    };
                    content: {
                        "application/json": components["schemas"]["ErrorBody"];
                    };
                };
            };
        };
        put?: never;
        post?: never;
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/topics/{topic}/records/read": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        put?: never;
        /** a page of records or a step of a search, with cursors in both directions */
        post: {
            parameters: {
                query?: never;
                header?: never;
                path: {
                    topic: string;
                };
                cookie?: never;
            };
            requestBody?: {
                content: {
                    "application/json": {
                        /**
                         * Format: int32
                         * @description The only partition to read.
                         * @default null
                         */
                        partition?: number | null;
                        /**
                         * @description Where to start: `latest` (the default), `earliest`, an offset, `@` and milliseconds since 1970, or a cursor.
                         * @default null
                         */
                        from?: string | null;
                        /**
                         * @description By default, backward from `latest` and forward from anywhere else.
                         * @enum {string|null}
                         */
                        direction?: "forward" | "backward" | null;
                        /**
                         * @description A cursor at which to stop. To follow a topic, read backward from `latest` until the previous `newer` cursor.
                         * @default null
                         */
                        until?: string | null;
                        /**
                         * @description Whether to hide aborted records and stop at the last stable offset, like a `read_committed` consumer.
                         * @default false
                         */
                        read_committed?: boolean;
                        /**
                         * @description A search. It also looks at text with its JSON escapes decoded, and at keys and values as the schema registry decodes
                         *     them.
                         */
                        search?: {
                            scope?: ("key" | "value" | "header") | "any" | "field";
                            /**
                             * @description The text to find. If it is empty, any record that has the header or field matches.
                             * @default
                             */
                            text?: string;
                            /**
                             * @description The name of the header (empty: any), or the path of the JSON field, such as `order.items[0].sku`. A path
                             *     without an index looks at every element of an array.
                             * @default
                             */
                            name?: string;
                            /**
                             * @description Whether the text must be the whole key, value, header or field. An integer then also matches its 4-byte and
                             *     8-byte big-endian forms.
                             * @default false
                             */
                            exact?: boolean;
                            /**
                             * @description Whether the text matches in upper and lower case alike. `name` is always case-sensitive.
                             * @default false
                             */
                            ignore_case?: boolean;
                        } | null;
                        /**
                         * Format: int64
                         * @description Only records with this timestamp or a later one, in milliseconds since 1970.
                         * @default null
                         */
                        start_ms?: number | null;
                        /**
                         * Format: int64
                         * @description Only records with an earlier timestamp. Timestamps need not ascend, so the rest of the log is searched too.
                         * @default null
                         */
                        end_ms?: number | null;
                        /**
                         * Format: uint
                         * @description The maximum number of records: 50 by default, at most 500. A page also ends at about 4 MiB.
                         * @default null
                         */
                        limit?: number | null;
                        /**
                         * Format: uint
                         * @description The size at which a key, a value and the headers are each truncated: 2 KiB by default, at most 8 MiB.
                         * @default null
                         */
                        max_bytes?: number | null;
                    };
                };
            };
            responses: {
                /** @description Success. */
                200: {
                    headers: {
                        [name: string]: unknown;
                    };
                    content: {
                        "application/json": components["schemas"]["RecordsPage"];
                    };
                };
                /** @description Failure. */
                default: {
                    headers: {
                        [name: string]: unknown;
                    };
                    content: {
                        "application/json": components["schemas"]["ErrorBody"];
                    };
                };
            };
        };
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/topics/{topic}/records/produce": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        put?: never;
        /** produces a record */
        post: {
            parameters: {
                query?: {
                    /** @description If present, with any value, the change is only validated and previewed. */
                    dry_run?: boolean;
                    /** @description The `state` of a preview. If it no longer holds, nothing is changed, and the status is 412. */
                    if_state?: string;
                };
                header?: never;
                path: {
                    topic: string;
                };
                cookie?: never;
            };
            requestBody?: {
                content: {
                    "application/json": {
                        /**
                         * Format: int32
                         * @description By default, the key's hash decides.
                         * @default null
                         */
                        partition?: number | null;
                        key?: {
                            format: "text" | "json" | "hex" | "int32" | "int64" | "double" | "schema";
                            data: string;
                            /** @description The registry's subject, for the format `schema`. */
                            subject?: string | null;
                            /**
                             * Format: int32
                             * @description The version of the subject. By default, the latest.
                             */
                            version?: number | null;
                            /** @description The message of a Protobuf schema. By default, the first. */
                            message?: string | null;
                        } | null;
                        /** @description Null makes a tombstone. */
                        value?: {
                            format: "text" | "json" | "hex" | "int32" | "int64" | "double" | "schema";
                            data: string;
                            /** @description The registry's subject, for the format `schema`. */
                            subject?: string | null;
                            /**
                             * Format: int32
                             * @description The version of the subject. By default, the latest.
                             */
                            version?: number | null;
                            /** @description The message of a Protobuf schema. By default, the first. */
                            message?: string | null;
                        } | null;
                        headers?: {
                            key: string;
                            value?: {
                                format: "text" | "json" | "hex" | "int32" | "int64" | "double" | "schema";
                                data: string;
                                /** @description The registry's subject, for the format `schema`. */
                                subject?: string | null;
                                /**
                                 * Format: int32
                                 * @description The version of the subject. By default, the latest.
                                 */
                                version?: number | null;
                                /** @description The message of a Protobuf schema. By default, the first. */
                                message?: string | null;
                            } | null;
                        }[];
                    };
                };
            };
            responses: {
                /** @description Success. */
                200: {
                    headers: {
                        [name: string]: unknown;
                    };
                    content: {
                        "application/json": components["schemas"]["ChangeOfProducedRecord"];
                    };
                };
                /** @description Failure. */
                default: {
                    headers: {
                        [name: string]: unknown;
                    };
                    content: {
                        "application/json": components["schemas"]["ErrorBody"];
                    };
                };
            };
        };
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/topics/{topic}/records/resend": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        put?: never;
        /** produces an exact copy of a record, with a new timestamp */
        post: {
            parameters: {
                query?: {
                    /** @description If present, with any value, the change is only validated and previewed. */
                    dry_run?: boolean;
                    /** @description The `state` of a preview. If it no longer holds, nothing is changed, and the status is 412. */
                    if_state?: string;
                };
                header?: never;
                path: {
                    topic: string;
                };
                cookie?: never;
            };
            requestBody?: {
                content: {
                    "application/json": {
                        /** Format: int32 */
                        partition: number;
                        /** Format: int64 */
                        offset: number;
                        /** @description By default, the record's own topic. */
                        to_topic?: string | null;
                        /**
                         * Format: int32
                         * @description By default, the record's own partition in its own topic, and the key's hash in another.
                         */
                        to_partition?: number | null;
                        /**
                         * @description Whether to resend a record whose transaction is aborted or still open. The copy is an ordinary record.
                         * @default false
                         */
                        include_uncommitted?: boolean;
                    };
                };
            };
            responses: {
                /** @description Success. */
                200: {
                    headers: {
                        [name: string]: unknown;
                    };
                    content: {
                        "application/json": components["schemas"]["ChangeOfProducedRecord"];
                    };
                };
                /** @description Failure. */
                default: {
                    headers: {
                        [name: string]: unknown;
                    };
                    content: {
                        "application/json": components["schemas"]["ErrorBody"];
                    };
                };
            };
        };
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/topics/{topic}/configs": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /** the configuration of a topic */
        get: {
            parameters: {
                query?: never;
                header?: never;
                path: {
                    /** @description The topic's name. */
                    topic: string;
                };
                cookie?: never;
            };
            requestBody?: never;
            responses: {
                /** @description Success. */
                200: {
                    headers: {
                        [name: string]: unknown;
                    };
                    content: {
                        "application/json": components["schemas"]["ConfigEntry"][];
                    };
                };
                /** @description Failure. */
                default: {
                    headers: {
                        [name: string]: unknown;
                    };
                    content: {
                        "application/json": components["schemas"]["ErrorBody"];
                    };
                };
            };
        };
        put?: never;
        post?: never;
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/topics/{topic}/configs/alter": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        put?: never;
        /** sets or resets configuration keys of a topic */
        post: {
            parameters: {
                query?: {
                    /** @description If present, with any value, the change is only validated and previewed. */
                    dry_run?: boolean;
                    /** @description The `state` of a preview. If it no longer holds, nothing is changed, and the status is 412. */
                    if_state?: string;
                };
                header?: never;
                path: {
                    /** @description The topic's name. */
                    topic: string;
                };
                cookie?: never;
            };
            requestBody?: {
                content: {
                    "application/json": {
                        /** @description The keys to set, with their values. */
                        set?: {
                            [key: string]: string;
                        } | null;
                        /** @description The keys whose values to remove, so that the next level applies. */
                        reset?: string[] | null;
                    };
                };
            };
            responses: {
                /** @description Success. */
                200: {
                    headers: {
                        [name: string]: unknown;
                    };
                    content: {
                        "application/json": components["schemas"]["ChangeOfConfigAltered"];
                    };
                };
                /** @description Failure. */
                default: {
                    headers: {
                        [name: string]: unknown;
                    };
                    content: {
                        "application/json": components["schemas"]["ErrorBody"];
                    };
                };
            };
        };
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/nodes/{node}/configs": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /** the configuration of a node */
        get: {
            parameters: {
                query?: never;
                header?: never;
                path: {
                    /** @description The node's ID. */
                    node: string;
                };
                cookie?: never;
            };
            requestBody?: never;
            responses: {
                /** @description Success. */
                200: {
                    headers: {
                        [name: string]: unknown;
                    };
                    content: {
                        "application/json": components["schemas"]["ConfigEntry"][];
                    };
                };
                /** @description Failure. */
                default: {
                    headers: {
                        [name: string]: unknown;
                    };
                    content: {
                        "application/json": components["schemas"]["ErrorBody"];
                    };
                };
            };
        };
        put?: never;
        post?: never;
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/nodes/{node}/configs/alter": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        put?: never;
        /** sets or resets dynamic configuration keys of a broker, or their cluster-wide defaults */
        post: {
            parameters: {
                query?: {
                    /** @description Changes the default of all brokers instead of this broker's own value. */
                    cluster_wide?: boolean | null;
                    /** @description If present, with any value, the change is only validated and previewed. */
                    dry_run?: boolean;
                    /** @description The `state` of a preview. If it no longer holds, nothing is changed, and the status is 412. */
                    if_state?: string;
                };
                header?: never;
                path: {
                    /** @description The broker's ID. */
                    node: string;
                };
                cookie?: never;
            };
            requestBody?: {
                content: {
                    "application/json": {
                        /** @description The keys to set, with their values. */
                        set?: {
                            [key: string]: string;
                        } | null;
                        /** @description The keys whose values to remove, so that the next level applies. */
                        reset?: string[] | null;
                    };
                };
            };
            responses: {
                /** @description Success. */
                200: {
                    headers: {
                        [name: string]: unknown;
                    };
                    content: {
                        "application/json": components["schemas"]["ChangeOfConfigAltered"];
                    };
                };
                /** @description Failure. */
                default: {
                    headers: {
                        [name: string]: unknown;
                    };
                    content: {
                        "application/json": components["schemas"]["ErrorBody"];
                    };
                };
            };
        };
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/schemas": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /** the subjects of the schema registry */
        get: {
            parameters: {
                query?: {
                    /** @description Only subjects whose names contain this text, in any case. */
                    search?: string | null;
                    /** @description Only the key and value subjects of this topic. */
                    topic?: string | null;
                    /** @description Only subjects that have the schema with this ID. The rows then describe that version. */
                    id?: number | null;
                    offset?: number | null;
                    /** @description 50 by default, and at most 200. */
                    limit?: number | null;
                };
                header?: never;
                path?: never;
                cookie?: never;
            };
            requestBody?: never;
            responses: {
                /** @description Success. */
                200: {
                    headers: {
                        [name: string]: unknown;
                    };
                    content: {
                        "application/json": components["schemas"]["SubjectList"];
                    };
                };
                /** @description Failure. */
                default: {
                    headers: {
                        [name: string]: unknown;
                    };
                    content: {
                        "application/json": components["schemas"]["ErrorBody"];
                    };
                };
            };
        };
        put?: never;
        post?: never;
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/schemas/{subject}": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /** a version of a subject, with its schema */
        get: {
            parameters: {
                query?: {
                    /** @description The latest by default. */
                    version?: number | null;
                };
                header?: never;
                path: {
                    subject: string;
                };
                cookie?: never;
            };
            requestBody?: never;
            responses: {
                /** @description Success. */
                200: {
                    headers: {
                        [name: string]: unknown;
                    };
                    content: {
                        "application/json": components["schemas"]["SubjectDetails"];
                    };
                };
                /** @description Failure. */
                default: {
                    headers: {
                        [name: string]: unknown;
                    };
                    content: {
                        "application/json": components["schemas"]["ErrorBody"];
                    };
                };
            };
        };
        put?: never;
        post?: never;
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/schemas/{subject}/versions": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        put?: never;
        /** registers a schema */
        post: {
            parameters: {
                query?: {
                    /** @description If present, with any value, the change is only validated and previewed. */
                    dry_run?: boolean;
                    /** @description The `state` of a preview. If it no longer holds, nothing is changed, and the status is 412. */
                    if_state?: string;
                };
                header?: never;
                path: {
                    subject: string;
                };
                cookie?: never;
            };
            requestBody?: {
                content: {
                    "application/json": {
                        /**
                         * @description The language of a schema, named as in the registry's API. `JSON` is JSON Schema.
                         * @enum {string}
                         */
                        format: "AVRO" | "PROTOBUF" | "JSON";
                        schema: string;
                        /** @default [] */
                        references?: {
                            /** @description The Avro type name, Protobuf import path or JSON Schema `$ref`. */
                            name: string;
                            subject: string;
                            /** Format: int32 */
                            version: number;
                        }[];
                    };
                };
            };
            responses: {
                /** @description Success. */
                200: {
                    headers: {
                        [name: string]: unknown;
                    };
                    content: {
                        "application/json": components["schemas"]["ChangeOfSchemaRegistration"];
                    };
                };
                /** @description Failure. */
                default: {
                    headers: {
                        [name: string]: unknown;
                    };
                    content: {
                        "application/json": components["schemas"]["ErrorBody"];
                    };
                };
            };
        };
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/schemas/{subject}/compatibility": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        put?: never;
        /** sets the compatibility level of a subject */
        post: {
            parameters: {
                query?: {
                    /** @description If present, with any value, the change is only validated and previewed. */
                    dry_run?: boolean;
                    /** @description The `state` of a preview. If it no longer holds, nothing is changed, and the status is 412. */
                    if_state?: string;
                };
                header?: never;
                path: {
                    subject: string;
                };
                cookie?: never;
            };
            requestBody?: {
                content: {
                    "application/json": {
                        /**
                         * @description The rule by which the registry accepts a new version.
                         * @enum {string}
                         */
                        level: "BACKWARD" | "BACKWARD_TRANSITIVE" | "FORWARD" | "FORWARD_TRANSITIVE" | "FULL" | "FULL_TRANSITIVE" | "NONE";
                    };
                };
            };
            responses: {
                /** @description Success. */
                200: {
                    headers: {
                        [name: string]: unknown;
                    };
                    content: {
                        "application/json": components["schemas"]["ChangeOfCompatibilityChange"];
                    };
                };
                /** @description Failure. */
                default: {
                    headers: {
                        [name: string]: unknown;
                    };
                    content: {
                        "application/json": components["schemas"]["ErrorBody"];
                    };
                };
            };
        };
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/schemas/{subject}/delete": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        put?: never;
        /** soft-deletes a subject or a version */
        post: {
            parameters: {
                query?: {
                    /** @description If present, with any value, the change is only validated and previewed. */
                    dry_run?: boolean;
                    /** @description The `state` of a preview. If it no longer holds, nothing is changed, and the status is 412. */
                    if_state?: string;
                };
                header?: never;
                path: {
                    subject: string;
                };
                cookie?: never;
            };
            requestBody?: {
                content: {
                    "application/json": {
                        /**
                         * Format: int32
                         * @description The version to delete. Without it, the whole subject is deleted.
                         */
                        version?: number | null;
                    };
                };
            };
            responses: {
                /** @description Success. */
                200: {
                    headers: {
                        [name: string]: unknown;
                    };
                    content: {
                        "application/json": components["schemas"]["ChangeOfDeletedSchemaVersions"];
                    };
                };
                /** @description Failure. */
                default: {
                    headers: {
                        [name: string]: unknown;
                    };
                    content: {
                        "application/json": components["schemas"]["ErrorBody"];
                    };
                };
            };
        };
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/groups": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /** groups of all types with their members and lag */
        get: {
            parameters: {
                query?: {
                    /** @description Only groups whose ID contains this text, ignoring case. */
                    search?: string | null;
                    /** @description Only groups of this type: classic, consumer, share or streams. */
                    type?: string | null;
                    /** @description Only groups in one of these comma-separated states. */
                    state?: string | null;
                    /** @description Only groups that read this topic. Their lag is then counted in this topic only. */
                    topic?: string | null;
                    /** @description The column to sort by; `name` by default. Unknown values come last in either order. */
                    sort?: "name" | "type" | "state" | "members" | "topics" | "lag" | "lag_seconds" | null;
                    descending?: boolean | null;
                    /** @description The number of groups to skip. */
                    offset?: number | null;
                    /** @description The page size: 50 by default, at most 200. */
                    limit?: number | null;
                };
                header?: never;
                path?: never;
                cookie?: never;
            };
            requestBody?: never;
            responses: {
                /** @description Success. */
                200: {
                    headers: {
                        [name: string]: unknown;
                    };
                    content: {
                        "application/json": components["schemas"]["GroupList"];
                    };
                };
                /** @description Failure. */
                default: {
                    headers: {
                        [name: string]: unknown;
                    };
                    content: {
                        "application/json": components["schemas"]["ErrorBody"];
                    };
                };
            };
        };
        put?: never;
        post?: never;
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/groups/{group}": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /** members of a group, its lag by partition, its problems, and what a share group has in flight */
        get: {
            parameters: {
                query?: never;
                header?: never;
                path: {
                    /** @description The group ID, which may be empty. */
                    group: string;
                };
                cookie?: never;
            };
            requestBody?: never;
            responses: {
                /** @description Success. */
                200: {
                    headers: {
                        [name: string]: unknown;
                    };
                    content: {
                        "application/json": components["schemas"]["GroupPage"];
                    };
                };
                /** @description Failure. */
                default: {
                    headers: {
                        [name: string]: unknown;
                    };
                    content: {
                        "application/json": components["schemas"]["ErrorBody"];
                    };
                };
            };
        };
        put?: never;
        post?: never;
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/groups/{group}/offsets": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        put?: never;
        /** resets the offsets of a group that has no members */
        post: {
            parameters: {
                query?: {
                    /**
                     * @description Without a body: `earliest`, `latest`, an offset, or `@` and milliseconds since 1970. Every partition in
                     *     which the group has an offset is reset.
                     */
                    to?: string | null;
                    /** @description With `to`: only the partitions of this topic. */
                    topic?: string | null;
                    /** @description If present, with any value, the change is only validated and previewed. */
                    dry_run?: boolean;
                    /** @description The `state` of a preview. If it no longer holds, nothing is changed, and the status is 412. */
                    if_state?: string;
                };
                header?: never;
                path: {
                    /** @description The group ID, which may be empty. */
                    group: string;
                };
                cookie?: never;
            };
            requestBody?: {
                content: {
                    "application/json": {
                        /** @description `earliest`, `latest`, an offset, or `@` and milliseconds since 1970. Offsets are clamped to the log. */
                        to?: string | null;
                        /** @description Instead of `to`: the number that is added to each offset, as text. A negative shift reads records again. */
                        shift?: string | null;
                        /**
                         * @description The topics to reset, whether or not the group has offsets in them. By default, every topic in which it
                         *     has one is reset, except the repartition topics of a streams group.
                         */
                        topics?: {
                            topic: string;
                            /** @description All of the topic's partitions by default. */
                            partitions?: number[] | null;
                        }[] | null;
                        /**
                         * @description The `to` of each partition in a preview, in decimal, by names such as `orders-0`. If given, only these partitions are
                         *     reset, to these offsets, so nothing that arrived after the preview is skipped.
                         */
                        previewed_offsets?: {
                            [key: string]: string;
                        } | null;
                    };
                };
            };
            responses: {
                /** @description Success. */
                200: {
                    headers: {
                        [name: string]: unknown;
                    };
                    content: {
                        "application/json": components["schemas"]["ChangeOfGroupReset"];
                    };
                };
                /** @description Failure. */
                default: {
                    headers: {
                        [name: string]: unknown;
                    };
                    content: {
                        "application/json": components["schemas"]["ErrorBody"];
                    };
                };
            };
        };
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/groups/{group}/offsets/delete": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        put?: never;
        /** deletes a group's offsets in one topic */
        post: {
            parameters: {
                query?: {
                    /** @description If present, with any value, the change is only validated and previewed. */
                    dry_run?: boolean;
                    /** @description The `state` of a preview. If it no longer holds, nothing is changed, and the status is 412. */
                    if_state?: string;
                };
                header?: never;
                path: {
                    /** @description The group ID, which may be empty. */
                    group: string;
                };
                cookie?: never;
            };
            requestBody?: {
                content: {
                    "application/json": {
                        topic: string;
                    };
                };
            };
            responses: {
                /** @description Success. */
                200: {
                    headers: {
                        [name: string]: unknown;
                    };
                    content: {
                        "application/json": components["schemas"]["ChangeOfDeletedGroupOffsets"];
                    };
                };
                /** @description Failure. */
                default: {
                    headers: {
                        [name: string]: unknown;
                    };
                    content: {
                        "application/json": components["schemas"]["ErrorBody"];
                    };
                };
            };
        };
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/groups/{group}/delete": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        put?: never;
        /** deletes a group that has no members */
        post: {
            parameters: {
                query?: {
                    /** @description If present, with any value, the change is only validated and previewed. */
                    dry_run?: boolean;
                    /** @description The `state` of a preview. If it no longer holds, nothing is changed, and the status is 412. */
                    if_state?: string;
                };
                header?: never;
                path: {
                    /** @description The group ID, which may be empty. */
                    group: string;
                };
                cookie?: never;
            };
            requestBody?: {
                content: {
                    "application/json": Record<string, never>;
                };
            };
            responses: {
                /** @description Success. */
                200: {
                    headers: {
                        [name: string]: unknown;
                    };
                    content: {
                        "application/json": components["schemas"]["ChangeOfDeletedGroupOffsets"];
                    };
                };
                /** @description Failure. */
                default: {
                    headers: {
                        [name: string]: unknown;
                    };
                    content: {
                        "application/json": components["schemas"]["ErrorBody"];
                    };
                };
            };
        };
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/nodes": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /** brokers and controllers, the metadata quorum and the feature levels */
        get: {
            parameters: {
                query?: never;
                header?: never;
                path?: never;
                cookie?: never;
            };
            requestBody?: never;
            responses: {
                /** @description Success. */
                200: {
                    headers: {
                        [name: string]: unknown;
                    };
                    content: {
                        "application/json": components["schemas"]["NodeList"];
                    };
                };
                /** @description Failure. */
                default: {
                    headers: {
                        [name: string]: unknown;
                    };
                    content: {
                        "application/json": components["schemas"]["ErrorBody"];
                    };
                };
            };
        };
        put?: never;
        post?: never;
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/nodes/{id}/log-dirs": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /** a broker's log directories with their largest partitions */
        get: {
            parameters: {
                query?: never;
                header?: never;
                path: {
                    /** @description The node id. */
                    id: number;
                };
                cookie?: never;
            };
            requestBody?: never;
            responses: {
                /** @description Success. */
                200: {
                    headers: {
                        [name: string]: unknown;
                    };
                    content: {
                        "application/json": components["schemas"]["NodeLogDir"][];
                    };
                };
                /** @description Failure. */
                default: {
                    headers: {
                        [name: string]: unknown;
                    };
                    content: {
                        "application/json": components["schemas"]["ErrorBody"];
                    };
                };
            };
        };
        put?: never;
        post?: never;
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/nodes/{id}/connections": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /** a node's connections, grouped by client */
        get: {
            parameters: {
                query?: never;
                header?: never;
                path: {
                    /** @description The node id. */
                    id: number;
                };
                cookie?: never;
            };
            requestBody?: never;
            responses: {
                /** @description Success. */
                200: {
                    headers: {
                        [name: string]: unknown;
                    };
                    content: {
                        "application/json": components["schemas"]["NodeConnectionsResult"];
                    };
                };
                /** @description Failure. */
                default: {
                    headers: {
                        [name: string]: unknown;
                    };
                    content: {
                        "application/json": components["schemas"]["ErrorBody"];
                    };
                };
            };
        };
        put?: never;
        post?: never;
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/nodes/{id}/loggers": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /** a node's loggers with their levels */
        get: {
            parameters: {
                query?: never;
                header?: never;
                path: {
                    /** @description The node id. */
                    id: number;
                };
                cookie?: never;
            };
            requestBody?: never;
            responses: {
                /** @description Success. */
                200: {
                    headers: {
                        [name: string]: unknown;
                    };
                    content: {
                        "application/json": components["schemas"]["LoggerLevel"][];
                    };
                };
                /** @description Failure. */
                default: {
                    headers: {
                        [name: string]: unknown;
                    };
                    content: {
                        "application/json": components["schemas"]["ErrorBody"];
                    };
                };
            };
        };
        put?: never;
        /** changes a log level until the node restarts */
        post: {
            parameters: {
                query?: {
                    /** @description If present, with any value, the change is only validated and previewed. */
                    dry_run?: boolean;
                    /** @description The `state` of a preview. If it no longer holds, nothing is changed, and the status is 412. */
                    if_state?: string;
                };
                header?: never;
                path: {
                    /** @description The node id. */
                    id: number;
                };
                cookie?: never;
            };
            requestBody?: {
                content: {
                    "application/json": {
                        logger: string;
                        /** @description FATAL, ERROR, WARN, INFO, DEBUG or TRACE. Null makes the logger inherit its level again. */
                        level?: string | null;
                    };
                };
            };
            responses: {
                /** @description Success. */
                200: {
                    headers: {
                        [name: string]: unknown;
                    };
                    content: {
                        "application/json": components["schemas"]["ChangeOfEmpty"];
                    };
                };
                /** @description Failure. */
                default: {
                    headers: {
                        [name: string]: unknown;
                    };
                    content: {
                        "application/json": components["schemas"]["ErrorBody"];
                    };
                };
            };
        };
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/nodes/{id}/undrain": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        put?: never;
        /** uncordons a broker and cancels the moves away from it */
        post: {
            parameters: {
                query?: {
                    /** @description If present, with any value, the change is only validated and previewed. */
                    dry_run?: boolean;
                    /** @description The `state` of a preview. If it no longer holds, nothing is changed, and the status is 412. */
                    if_state?: string;
                };
                header?: never;
                path: {
                    /** @description The node id. */
                    id: number;
                };
                cookie?: never;
            };
            requestBody?: {
                content: {
                    "application/json": Record<string, never>;
                };
            };
            responses: {
                /** @description Success. */
                200: {
                    headers: {
                        [name: string]: unknown;
                    };
                    content: {
                        "application/json": components["schemas"]["ChangeOfCancelledReassignments"];
                    };
                };
                /** @description Failure. */
                default: {
                    headers: {
                        [name: string]: unknown;
                    };
                    content: {
                        "application/json": components["schemas"]["ErrorBody"];
                    };
                };
            };
        };
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/reassignments": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /** the partitions that are moving, and this node's last rebalance or drain */
        get: {
            parameters: {
                query?: never;
                header?: never;
                path?: never;
                cookie?: never;
            };
            requestBody?: never;
            responses: {
                /** @description Success. */
                200: {
                    headers: {
                        [name: string]: unknown;
                    };
                    content: {
                        "application/json": components["schemas"]["ReassignmentStatus"];
                    };
                };
                /** @description Failure. */
                default: {
                    headers: {
                        [name: string]: unknown;
                    };
                    content: {
                        "application/json": components["schemas"]["ErrorBody"];
                    };
                };
            };
        };
        put?: never;
        post?: never;
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/reassignments/plan": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        put?: never;
        /** plans a rebalance or a drain */
        post: {
            parameters: {
                query?: never;
                header?: never;
                path?: never;
                cookie?: never;
            };
            requestBody?: {
                content: {
                    "application/json": {
                        /** @description The brokers to drain. Without any, the plan is a rebalance. */
                        drain?: number[] | null;
                        /** @description Whether a drain may leave partitions on fewer racks. */
                        allow_fewer_racks?: boolean | null;
                        /** @description The topics to rebalance. Defaults to all. */
                        topics?: string[] | null;
                    };
                };
            };
            responses: {
                /** @description Success. */
                200: {
                    headers: {
                        [name: string]: unknown;
                    };
                    content: {
                        "application/json": components["schemas"]["PlanPreview"];
                    };
                };
                /** @description Failure. */
                default: {
                    headers: {
                        [name: string]: unknown;
                    };
                    content: {
                        "application/json": components["schemas"]["ErrorBody"];
                    };
                };
            };
        };
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/reassignments/start": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        put?: never;
        /** starts a planned rebalance or drain in the background */
        post: {
            parameters: {
                query?: {
                    /** @description If present, with any value, the change is only validated and previewed. */
                    dry_run?: boolean;
                    /** @description The `state` of a preview. If it no longer holds, nothing is changed, and the status is 412. */
                    if_state?: string;
                };
                header?: never;
                path?: never;
                cookie?: never;
            };
            requestBody?: {
                content: {
                    "application/json": {
                        /** @description The id of the plan. */
                        plan: string;
                        /**
                         * Format: int64
                         * @description Limits copying from and to each broker, in bytes per second. Defaults to 50,000,000 for a drain, and to no
                         *     limit for a rebalance.
                         */
                        throttle?: number | null;
                    };
                };
            };
            responses: {
                /** @description Success. */
                200: {
                    headers: {
                        [name: string]: unknown;
                    };
                    content: {
                        "application/json": components["schemas"]["ChangeOfPlanTotals"];
                    };
                };
                /** @description Failure. */
                default: {
                    headers: {
                        [name: string]: unknown;
                    };
                    content: {
                        "application/json": components["schemas"]["ErrorBody"];
                    };
                };
            };
        };
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/reassignments/cancel": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        put?: never;
        /** cancels this node's run, or the ongoing reassignments */
        post: {
            parameters: {
                query?: {
                    /** @description If present, with any value, the change is only validated and previewed. */
                    dry_run?: boolean;
                    /** @description The `state` of a preview. If it no longer holds, nothing is changed, and the status is 412. */
                    if_state?: string;
                };
                header?: never;
                path?: never;
                cookie?: never;
            };
            requestBody?: {
                content: {
                    "application/json": {
                        /** @description The id of this node's run. Without it, no run may be in progress, and every ongoing reassignment is cancelled. */
                        run?: string | null;
                    };
                };
            };
            responses: {
                /** @description Success. */
                200: {
                    headers: {
                        [name: string]: unknown;
                    };
                    content: {
                        "application/json": components["schemas"]["ChangeOfCancelledReassignments"];
                    };
                };
                /** @description Failure. */
                default: {
                    headers: {
                        [name: string]: unknown;
                    };
                    content: {
                        "application/json": components["schemas"]["ErrorBody"];
                    };
                };
            };
        };
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/clients": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /** clients that push their metrics to this node */
        get: {
            parameters: {
                query?: {
                    /** @description Text that the client's `client.id` must contain, ignoring case. */
                    search?: string | null;
                    /** @description The number of clients to skip. */
                    offset?: number | null;
                    /** @description The page size: 50 by default, and at most 500. */
                    limit?: number | null;
                };
                header?: never;
                path?: never;
                cookie?: never;
            };
            requestBody?: never;
            responses: {
                /** @description Success. */
                200: {
                    headers: {
                        [name: string]: unknown;
                    };
                    content: {
                        "application/json": components["schemas"]["Clients"];
                    };
                };
                /** @description Failure. */
                default: {
                    headers: {
                        [name: string]: unknown;
                    };
                    content: {
                        "application/json": components["schemas"]["ErrorBody"];
                    };
                };
            };
        };
        put?: never;
        post?: never;
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/clients/{client}": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /** the metrics that a client last pushed */
        get: {
            parameters: {
                query?: never;
                header?: never;
                path: {
                    /** @description The client instance id. */
                    client: string;
                };
                cookie?: never;
            };
            requestBody?: never;
            responses: {
                /** @description Success. */
                200: {
                    headers: {
                        [name: string]: unknown;
                    };
                    content: {
                        "application/json": components["schemas"]["ClientPage"];
                    };
                };
                /** @description Failure. */
                default: {
                    headers: {
                        [name: string]: unknown;
                    };
                    content: {
                        "application/json": components["schemas"]["ErrorBody"];
                    };
                };
            };
        };
        put?: never;
        post?: never;
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/usage": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /** bytes, requests and errors by user, client ID or topic, the busiest first */
        get: {
            parameters: {
                query?: {
                    /** @description What each row of a ranking stands for: a user, a user's client ID, or a client ID in one topic. */
                    by?: "user" | "client" | "topic" | null;
                };
                header?: never;
                path?: never;
                cookie?: never;
            };
            requestBody?: never;
            responses: {
                /** @description Success. */
                200: {
                    headers: {
                        [name: string]: unknown;
                    };
                    content: {
                        "application/json": components["schemas"]["ClusterUsage"];
                    };
                };
                /** @description Failure. */
                default: {
                    headers: {
                        [name: string]: unknown;
                    };
                    content: {
                        "application/json": components["schemas"]["ErrorBody"];
                    };
                };
            };
        };
        put?: never;
        post?: never;
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/security": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /** the authorizer, the SASL mechanisms, and the caller's rights */
        get: {
            parameters: {
                query?: never;
                header?: never;
                path?: never;
                cookie?: never;
            };
            requestBody?: never;
            responses: {
                /** @description Success. */
                200: {
                    headers: {
                        [name: string]: unknown;
                    };
                    content: {
                        "application/json": components["schemas"]["SecurityStatus"];
                    };
                };
                /** @description Failure. */
                default: {
                    headers: {
                        [name: string]: unknown;
                    };
                    content: {
                        "application/json": components["schemas"]["ErrorBody"];
                    };
                };
            };
        };
        put?: never;
        post?: never;
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/acls": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /** ACLs */
        get: {
            parameters: {
                query?: {
                    /** @description Text in the principal, the resource name or the host, in any case. */
                    search?: string | null;
                    /** @description An exact principal. */
                    principal?: string | null;
                    /** @description The type of resource that an ACL protects. */
                    resource_type?: "TOPIC" | "GROUP" | "CLUSTER" | "TRANSACTIONAL_ID" | "DELEGATION_TOKEN" | "USER" | null;
                    /** @description An operation on a resource. */
                    operation?: "ALL" | "READ" | "WRITE" | "CREATE" | "DELETE" | "ALTER" | "DESCRIBE" | "CLUSTER_ACTION" | "DESCRIBE_CONFIGS" | "ALTER_CONFIGS" | "IDEMPOTENT_WRITE" | "CREATE_TOKENS" | "DESCRIBE_TOKENS" | "TWO_PHASE_COMMIT" | null;
                    /** @description The effect of an ACL. A DENY takes precedence over any ALLOW. */
                    permission?: "DENY" | "ALLOW" | null;
                    sort?: "principal" | "resource" | null;
                    descending?: boolean | null;
                    offset?: number | null;
                    /** @description 50 by default, at most 1000. */
                    limit?: number | null;
                };
                header?: never;
                path?: never;
                cookie?: never;
            };
            requestBody?: never;
            responses: {
                /** @description Success. */
                200: {
                    headers: {
                        [name: string]: unknown;
                    };
                    content: {
                        "application/json": components["schemas"]["AclList"];
                    };
                };
                /** @description Failure. */
                default: {
                    headers: {
                        [name: string]: unknown;
                    };
                    content: {
                        "application/json": components["schemas"]["ErrorBody"];
                    };
                };
            };
        };
        put?: never;
        post?: never;
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/acls/check": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /** whether a principal may perform an operation, with the rule that decides it */
        get: {
            parameters: {
                query: {
                    /** @description `User:NAME`. */
                    principal: string;
                    /** @description The client's IP address. Without it, only ACLs for every host apply. */
                    host?: string | null;
                    /** @description An operation on a resource. */
                    operation: "ALL" | "READ" | "WRITE" | "CREATE" | "DELETE" | "ALTER" | "DESCRIBE" | "CLUSTER_ACTION" | "DESCRIBE_CONFIGS" | "ALTER_CONFIGS" | "IDEMPOTENT_WRITE" | "CREATE_TOKENS" | "DESCRIBE_TOKENS" | "TWO_PHASE_COMMIT";
                    /** @description The type of resource that an ACL protects. */
                    resource_type: "TOPIC" | "GROUP" | "CLUSTER" | "TRANSACTIONAL_ID" | "DELEGATION_TOKEN" | "USER";
                    /** @description Not needed for the cluster. */
                    resource_name?: string | null;
                };
                header?: never;
                path?: never;
                cookie?: never;
            };
            requestBody?: never;
            responses: {
                /** @description Success. */
                200: {
                    headers: {
                        [name: string]: unknown;
                    };
                    content: {
                        "application/json": components["schemas"]["AccessDecision"];
                    };
                };
                /** @description Failure. */
                default: {
                    headers: {
                        [name: string]: unknown;
                    };
                    content: {
                        "application/json": components["schemas"]["ErrorBody"];
                    };
                };
            };
        };
        put?: never;
        post?: never;
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/acls/create": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        put?: never;
        /** adds ACLs */
        post: {
            parameters: {
                query?: {
                    /** @description If present, with any value, the change is only validated and previewed. */
                    dry_run?: boolean;
                    /** @description The `state` of a preview. If it no longer holds, nothing is changed, and the status is 412. */
                    if_state?: string;
                };
                header?: never;
                path?: never;
                cookie?: never;
            };
            requestBody?: {
                content: {
                    "application/json": {
                        /** @description From 1 to 100 ACLs. */
                        acls: {
                            /** @description `User:NAME`, or `User:*` for every user. */
                            principal: string;
                            /**
                             * @description The type of resource that an ACL protects.
                             * @enum {string}
                             */
                            resource_type: "TOPIC" | "GROUP" | "CLUSTER" | "TRANSACTIONAL_ID" | "DELEGATION_TOKEN" | "USER";
                            /** @description `kafka-cluster` for the cluster. */
                            resource_name: string;
                            /**
                             * @description How an ACL's resource name is matched. The literal name `*` matches every resource.
                             * @enum {string}
                             */
                            pattern_type: "LITERAL" | "PREFIXED";
                            /** @description An IP address, a CIDR block, or `*`. */
                            host: string;
                            /**
                             * @description The effect of an ACL. A DENY takes precedence over any ALLOW.
                             * @enum {string}
                             */
                            permission: "DENY" | "ALLOW";
                            /**
                             * @description An operation on a resource.
                             * @enum {string}
                             */
                            operation: "ALL" | "READ" | "WRITE" | "CREATE" | "DELETE" | "ALTER" | "DESCRIBE" | "CLUSTER_ACTION" | "DESCRIBE_CONFIGS" | "ALTER_CONFIGS" | "IDEMPOTENT_WRITE" | "CREATE_TOKENS" | "DESCRIBE_TOKENS" | "TWO_PHASE_COMMIT";
                        }[];
                    };
                };
            };
            responses: {
                /** @description Success. */
                200: {
                    headers: {
                        [name: string]: unknown;
                    };
                    content: {
                        "application/json": components["schemas"]["ChangeOfAclChange"];
                    };
                };
                /** @description Failure. */
                default: {
                    headers: {
                        [name: string]: unknown;
                    };
                    content: {
                        "application/json": components["schemas"]["ErrorBody"];
                    };
                };
            };
        };
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/acls/delete": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        put?: never;
        /** deletes exactly the given ACLs */
        post: {
            parameters: {
                query?: {
                    /** @description If present, with any value, the change is only validated and previewed. */
                    dry_run?: boolean;
                    /** @description The `state` of a preview. If it no longer holds, nothing is changed, and the status is 412. */
                    if_state?: string;
                };
                header?: never;
                path?: never;
                cookie?: never;
            };
            requestBody?: {
                content: {
                    "application/json": {
                        /** @description From 1 to 100 ACLs. */
                        acls: {
                            /** @description `User:NAME`, or `User:*` for every user. */
                            principal: string;
                            /**
                             * @description The type of resource that an ACL protects.
                             * @enum {string}
                             */
                            resource_type: "TOPIC" | "GROUP" | "CLUSTER" | "TRANSACTIONAL_ID" | "DELEGATION_TOKEN" | "USER";
                            /** @description `kafka-cluster` for the cluster. */
                            resource_name: string;
                            /**
                             * @description How an ACL's resource name is matched. The literal name `*` matches every resource.
                             * @enum {string}
                             */
                            pattern_type: "LITERAL" | "PREFIXED";
                            /** @description An IP address, a CIDR block, or `*`. */
                            host: string;
                            /**
                             * @description The effect of an ACL. A DENY takes precedence over any ALLOW.
                             * @enum {string}
                             */
                            permission: "DENY" | "ALLOW";
                            /**
                             * @description An operation on a resource.
                             * @enum {string}
                             */
                            operation: "ALL" | "READ" | "WRITE" | "CREATE" | "DELETE" | "ALTER" | "DESCRIBE" | "CLUSTER_ACTION" | "DESCRIBE_CONFIGS" | "ALTER_CONFIGS" | "IDEMPOTENT_WRITE" | "CREATE_TOKENS" | "DESCRIBE_TOKENS" | "TWO_PHASE_COMMIT";
                        }[];
                    };
                };
            };
            responses: {
                /** @description Success. */
                200: {
                    headers: {
                        [name: string]: unknown;
                    };
                    content: {
                        "application/json": components["schemas"]["ChangeOfAclChange"];
                    };
                };
                /** @description Failure. */
                default: {
                    headers: {
                        [name: string]: unknown;
                    };
                    content: {
                        "application/json": components["schemas"]["ErrorBody"];
                    };
                };
            };
        };
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/scram-users": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /** users with SCRAM credentials */
        get: {
            parameters: {
                query?: {
                    /** @description Text in the name, in any case. */
                    search?: string | null;
                    offset?: number | null;
                    /** @description 50 by default, at most 1000. */
                    limit?: number | null;
                };
                header?: never;
                path?: never;
                cookie?: never;
            };
            requestBody?: never;
            responses: {
                /** @description Success. */
                200: {
                    headers: {
                        [name: string]: unknown;
                    };
                    content: {
                        "application/json": components["schemas"]["ScramUserList"];
                    };
                };
                /** @description Failure. */
                default: {
                    headers: {
                        [name: string]: unknown;
                    };
                    content: {
                        "application/json": components["schemas"]["ErrorBody"];
                    };
                };
            };
        };
        put?: never;
        post?: never;
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/scram-users/set": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        put?: never;
        /** creates a SCRAM user or changes the password */
        post: {
            parameters: {
                query?: {
                    /** @description If present, with any value, the change is only validated and previewed. */
                    dry_run?: boolean;
                    /** @description The `state` of a preview. If it no longer holds, nothing is changed, and the status is 412. */
                    if_state?: string;
                };
                header?: never;
                path?: never;
                cookie?: never;
            };
            requestBody?: {
                content: {
                    "application/json": {
                        name: string;
                        password: string;
                        /** @description The mechanisms whose credentials are set. */
                        mechanisms: ("SCRAM-SHA-256" | "SCRAM-SHA-512")[];
                        /**
                         * Format: int32
                         * @description From 4096 (the default) to 16384.
                         */
                        iterations?: number | null;
                    };
                };
            };
            responses: {
                /** @description Success. */
                200: {
                    headers: {
                        [name: string]: unknown;
                    };
                    content: {
                        "application/json": components["schemas"]["ChangeOfScramChange"];
                    };
                };
                /** @description Failure. */
                default: {
                    headers: {
                        [name: string]: unknown;
                    };
                    content: {
                        "application/json": components["schemas"]["ErrorBody"];
                    };
                };
            };
        };
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/scram-users/delete": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        put?: never;
        /** deletes a user's SCRAM credentials */
        post: {
            parameters: {
                query?: {
                    /** @description If present, with any value, the change is only validated and previewed. */
                    dry_run?: boolean;
                    /** @description The `state` of a preview. If it no longer holds, nothing is changed, and the status is 412. */
                    if_state?: string;
                };
                header?: never;
                path?: never;
                cookie?: never;
            };
            requestBody?: {
                content: {
                    "application/json": {
                        name: string;
                    };
                };
            };
            responses: {
                /** @description Success. */
                200: {
                    headers: {
                        [name: string]: unknown;
                    };
                    content: {
                        "application/json": components["schemas"]["ChangeOfScramChange"];
                    };
                };
                /** @description Failure. */
                default: {
                    headers: {
                        [name: string]: unknown;
                    };
                    content: {
                        "application/json": components["schemas"]["ErrorBody"];
                    };
                };
            };
        };
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/quotas": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /** quotas of users, client IDs and IP addresses */
        get: {
            parameters: {
                query?: {
                    /** @description Text in a name of the entity, in any case. */
                    search?: string | null;
                    /** @description Only entities with a part of this type. */
                    entity_type?: "user" | "client-id" | "ip" | null;
                    offset?: number | null;
                    /** @description 50 by default, at most 1000. */
                    limit?: number | null;
                };
                header?: never;
                path?: never;
                cookie?: never;
            };
            requestBody?: never;
            responses: {
                /** @description Success. */
                200: {
                    headers: {
                        [name: string]: unknown;
                    };
                    content: {
                        "application/json": components["schemas"]["QuotaList"];
                    };
                };
                /** @description Failure. */
                default: {
                    headers: {
                        [name: string]: unknown;
                    };
                    content: {
                        "application/json": components["schemas"]["ErrorBody"];
                    };
                };
            };
        };
        put?: never;
        post?: never;
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/quotas/alter": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        get?: never;
        put?: never;
        /** sets and removes the quotas of one entity */
        post: {
            parameters: {
                query?: {
                    /** @description If present, with any value, the change is only validated and previewed. */
                    dry_run?: boolean;
                    /** @description The `state` of a preview. If it no longer holds, nothing is changed, and the status is 412. */
                    if_state?: string;
                };
                header?: never;
                path?: never;
                cookie?: never;
            };
            requestBody?: {
                content: {
                    "application/json": {
                        entity: {
                            /** @enum {string} */
                            type: "user" | "client-id" | "ip";
                            /** @description Null for the default, which applies to each user, client ID or address that has no quota of its own. */
                            name?: string | null;
                        }[];
                        /** @description The new values by key. Null removes a quota, and the other keys keep theirs. */
                        values: {
                            [key: string]: number | null;
                        };
                    };
                };
            };
            responses: {
                /** @description Success. */
                200: {
                    headers: {
                        [name: string]: unknown;
                    };
                    content: {
                        "application/json": components["schemas"]["ChangeOfQuotaChange"];
                    };
                };
                /** @description Failure. */
                default: {
                    headers: {
                        [name: string]: unknown;
                    };
                    content: {
                        "application/json": components["schemas"]["ErrorBody"];
                    };
                };
            };
        };
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
    "/api/audit": {
        parameters: {
            query?: never;
            header?: never;
            path?: never;
            cookie?: never;
        };
        /** administrative changes, failed logins and denied requests, the last first */
        get: {
            parameters: {
                query?: {
                    /** @description The user's whole name. */
                    user?: string | null;
                    /** @description Text that the resource's name must contain. */
                    resource?: string | null;
                    /** @description Text that the operation must contain, ignoring case. */
                    operation?: string | null;
                    /** @description How a request ended. With `unknown`, it timed out or had no response, and may have taken effect. */
                    outcome?: "success" | "failure" | "denied" | "unknown" | null;
                    since_ms?: number | null;
                    until_ms?: number | null;
                    /** @description `next` of the previous page. */
                    before?: number | null;
                    /** @description The most events: 100 by default, and up to 1,000. */
                    limit?: number | null;
                };
                header?: never;
                path?: never;
                cookie?: never;
            };
            requestBody?: never;
            responses: {
                /** @description Success. */
                200: {
                    headers: {
                        [name: string]: unknown;
                    };
                    content: {
                        "application/json": components["schemas"]["AuditPage"];
                    };
                };
                /** @description Failure. */
                default: {
                    headers: {
                        [name: string]: unknown;
                    };
                    content: {
                        "application/json": components["schemas"]["ErrorBody"];
                    };
                };
            };
        };
        put?: never;
        post?: never;
        delete?: never;
        options?: never;
        head?: never;
        patch?: never;
        trace?: never;
    };
}
export type webhooks = Record<string, never>;
export interface components {
    schemas: {
        AccessDecision: {
            allowed: boolean;
            reason: components["schemas"]["AccessReason"];
            /** @description The ACL that decides. */
            acl: components["schemas"]["AclBinding"] | null;
            /** @description The ACL that would allow the operation. There is none against a DENY, which must be deleted. */
            suggestion: components["schemas"]["AclBinding"] | null;
            /** @description Up to 100 ACLs on this resource for this principal or `User:*`, whatever their host and operation. */
            related: components["schemas"]["AclBinding"][];
            /** @description Whether no host was given, and the result is different from some address. */
            depends_on_host: boolean;
            /**
             * @description Whether `super.users` was ignored. Kafka does not reveal it, so it counts only for the caller's own principal
             *     and for callers with ALTER on the cluster.
             */
            ignores_super_users: boolean;
        };
        /** @description The kind of rule that decides a request. */
        AccessReason: "super_user" | "allow_everyone" | "acl" | "implied_operation" | "no_matching_acl";
        /** @description One ACL. */
        AclBinding: {
            /** @description `User:NAME`, or `User:*` for every user. */
            principal: string;
            resource_type: components["schemas"]["AclResourceType"];
            /** @description `kafka-cluster` for the cluster. */
            resource_name: string;
            pattern_type: components["schemas"]["AclPatternType"];
            /** @description An IP address, a CIDR block, or `*`. */
            host: string;
            permission: components["schemas"]["AclPermission"];
            operation: components["schemas"]["AclOperation"];
        };
        /** @description The side effects of an ACL change. */
        AclImpact: {
            /** @description Whether the caller loses the right to view or change ACLs, and so cannot undo the change. */
            locks_out: boolean;
            /** @description The caller's own losses. */
            lost: components["schemas"]["AclLoss"][];
            /** @description Resources that get their first ACL, so that `allow.everyone.if.no.acl.found` no longer opens them to all. */
            closed: components["schemas"]["AclResource"][];
            /** @description Resources that lose their last ACL, so that `allow.everyone.if.no.acl.found` opens them to all. */
            opened: components["schemas"]["AclResource"][];
        };
        AclList: {
            /**
             * Format: uint
             * @description The number of ACLs that match the filter.
             */
            all: number;
            acls: components["schemas"]["AclBinding"][];
        };
        /** @description Operations that the caller may no longer perform. */
        AclLoss: {
            resource: components["schemas"]["AclResource"];
            operations: components["schemas"]["AclOperation"][];
        };
        /**
         * @description An operation on a resource.
         * @enum {string}
         */
        AclOperation: "ALL" | "READ" | "WRITE" | "CREATE" | "DELETE" | "ALTER" | "DESCRIBE" | "CLUSTER_ACTION" | "DESCRIBE_CONFIGS" | "ALTER_CONFIGS" | "IDEMPOTENT_WRITE" | "CREATE_TOKENS" | "DESCRIBE_TOKENS" | "TWO_PHASE_COMMIT";
        /**
         * @description How an ACL's resource name is matched. The literal name `*` matches every resource.
         * @enum {string}
         */
        AclPatternType: "LITERAL" | "PREFIXED";
        /**
         * @description The effect of an ACL. A DENY takes precedence over any ALLOW.
         * @enum {string}
         */
        AclPermission: "DENY" | "ALLOW";
        /** @description The resources that an ACL names. */
        AclResource: {
            resource_type: components["schemas"]["AclResourceType"];
            resource_name: string;
            pattern_type: components["schemas"]["AclPatternType"];
        };
        /**
         * @description The type of resource that an ACL protects.
         * @enum {string}
         */
        AclResourceType: "TOPIC" | "GROUP" | "CLUSTER" | "TRANSACTIONAL_ID" | "DELEGATION_TOKEN" | "USER";
        /** @description The partitions that have one problem, and the brokers whose replicas of them are out of sync. */
        AffectedPartitions: {
            /** Format: uint */
            count: number;
            /** @description The first three, as in `orders-0`. */
            examples: string[];
            /** Format: uint */
            topic_count: number;
            /** @description The first five topics. */
            topics: string[];
            down_brokers: number[];
            /** @description The running brokers whose replica is offline, because it is damaged or its log directory has failed. */
            failed_disk_brokers: number[];
            /** @description The other running brokers. */
            lagging_brokers: number[];
        };
        /** @description An event of the audit log. */
        AuditEvent: {
            /** @description The event's `metadata.uid`. */
            id: string;
            /** Format: int64 */
            time_ms: number;
            /** @description Empty if a failed authentication named no existing user. */
            user: string;
            address: string;
            /** @description The client ID or the user agent. */
            client: string;
            /** @description `kafka`, `console` or `schema-registry`. */
            service: string;
            operation: string;
            resource_type: string;
            resource: string;
            outcome: components["schemas"]["AuditOutcome"];
            /** @description The reason for the outcome. */
            detail: string;
            /**
             * Format: uint64
             * @description The number of occurrences that the event stands for.
             */
            count: number;
            /** @description The values that were replaced, as JSON. */
            before: string | null;
            /** @description The values that were set, as JSON. */
            after: string | null;
            /** @description The stored OCSF document. */
            ocsf: string;
        };
        /**
         * @description How a request ended. With `unknown`, it timed out or had no response, and may have taken effect.
         * @enum {string}
         */
        AuditOutcome: "success" | "failure" | "denied" | "unknown";
        /** @description The events that a search has found, the last stored one first. */
        AuditPage: {
            events: components["schemas"]["AuditEvent"][];
            /**
             * Format: int64
             * @description The `before` that continues the search. Null if it has reached the start.
             */
            next: number | null;
            /** @description False until the first event, and in a cluster that records none. */
            has_topic: boolean;
            /**
             * Format: uint64
             * @description The number of records that were no events.
             */
            unreadable: number;
        };
        /** @description A backup of this cluster, as its process last reported it. */
        BackupRow: {
            name: string;
            /**
             * Format: int64
             * @description The age of the last restore point. Null before the first.
             */
            point_age_ms: number | null;
            /** @description Whether there has been no restore point for five minutes, or a scheduled run is missing. */
            is_overdue: boolean;
            /**
             * Format: uint64
             * @description The number of times that retention or DeleteRecords has overtaken the backup.
             */
            gaps: number;
            /** @description Why there is no newer restore point. */
            problem: string | null;
            /** @description What a restore would lack, such as the topics that the restore points go on without. */
            warnings: string[];
        };
        /** @description The result of a change, or its preview. */
        ChangeOfAclChange: {
            /** @description The equivalent shell command. */
            command: string;
            /** @description Whether this is only a preview. */
            dry_run: boolean;
            /** @description Identifies what the change was planned on. Pass that of a preview as `if_state`. Null if the request alone decides the effect. */
            state: string | null;
            /** @description The ACLs that are added or deleted. */
            acls: components["schemas"]["AclBinding"][];
            /** @description The requested ACLs that exist already, or that do not exist in a deletion. */
            unchanged: components["schemas"]["AclBinding"][];
            impact: components["schemas"]["AclImpact"];
        };
        /** @description The result of a change, or its preview. */
        ChangeOfCancelledReassignments: {
            /** @description The equivalent shell command. */
            command: string;
            /** @description Whether this is only a preview. */
            dry_run: boolean;
            /** @description Identifies what the change was planned on. Pass that of a preview as `if_state`. Null if the request alone decides the effect. */
            state: string | null;
            /**
             * Format: uint
             * @description The number of reassignments that are cancelled.
             */
            partitions: number;
            /** @description The brokers that take new replicas again. */
            uncordoned: number[];
            warnings: string[];
        };
        /** @description The result of a change, or its preview. */
        ChangeOfCompatibilityChange: {
            /** @description The equivalent shell command. */
            command: string;
            /** @description Whether this is only a preview. */
            dry_run: boolean;
            /** @description Identifies what the change was planned on. Pass that of a preview as `if_state`. Null if the request alone decides the effect. */
            state: string | null;
            /** @description The level before the change. */
            previous: string | null;
        };
        /** @description The result of a change, or its preview. */
        ChangeOfConfigAltered: {
            /** @description The equivalent shell command. */
            command: string;
            /** @description Whether this is only a preview. */
            dry_run: boolean;
            /** @description Identifies what the change was planned on. Pass that of a preview as `if_state`. Null if the request alone decides the effect. */
            state: string | null;
            changes: components["schemas"]["ConfigKeyChange"][];
            /** @description If a value is secret: the properties file, to be written by hand, from which the command reads the new values. */
            secrets_file: string | null;
        };
        /** @description The result of a change, or its preview. */
        ChangeOfDeletedGroupOffsets: {
            /** @description The equivalent shell command. */
            command: string;
            /** @description Whether this is only a preview. */
            dry_run: boolean;
            /** @description Identifies what the change was planned on. Pass that of a preview as `if_state`. Null if the request alone decides the effect. */
            state: string | null;
            /** @description The topics in which the group loses its offsets. */
            topics: string[];
            /**
             * Format: uint
             * @description The number of partitions in which it has an offset there.
             */
            partitions: number;
        };
        /** @description The result of a change, or its preview. */
        ChangeOfDeletedSchemaVersions: {
            /** @description The equivalent shell command. */
            command: string;
            /** @description Whether this is only a preview. */
            dry_run: boolean;
            /** @description Identifies what the change was planned on. Pass that of a preview as `if_state`. Null if the request alone decides the effect. */
            state: string | null;
            versions: number[];
        };
        /** @description The result of a change, or its preview. */
        ChangeOfEmpty: {
            /** @description The equivalent shell command. */
            command: string;
            /** @description Whether this is only a preview. */
            dry_run: boolean;
            /** @description Identifies what the change was planned on. Pass that of a preview as `if_state`. Null if the request alone decides the effect. */
            state: string | null;
        };
        /** @description The result of a change, or its preview. */
        ChangeOfGroupReset: {
            /** @description The equivalent shell command. */
            command: string;
            /** @description Whether this is only a preview. */
            dry_run: boolean;
            /** @description Identifies what the change was planned on. Pass that of a preview as `if_state`. Null if the request alone decides the effect. */
            state: string | null;
            done: boolean;
            partitions: components["schemas"]["GroupOffsetMove"][];
            /** @description Partitions that were not reset because they have no leader. */
            left_out: string[];
        };
        /** @description The result of a change, or its preview. */
        ChangeOfPlanTotals: {
            /** @description The equivalent shell command. */
            command: string;
            /** @description Whether this is only a preview. */
            dry_run: boolean;
            /** @description Identifies what the change was planned on. Pass that of a preview as `if_state`. Null if the request alone decides the effect. */
            state: string | null;
            /**
             * Format: uint
             * @description The number of partitions that change.
             */
            partitions: number;
            /**
             * Format: uint
             * @description The number of replicas that move to another broker.
             */
            replicas: number;
            /**
             * Format: uint64
             * @description The bytes to copy.
             */
            bytes: number;
            /**
             * Format: uint
             * @description The number of partitions that are already moving. A rebalance then only waits for them, elects their
             *     preferred leaders and removes the throttles.
             */
            awaited: number;
            /**
             * Format: uint
             * @description The number of reassignments that a drain cancels, because their target is leaving or down.
             */
            cancelled: number;
        };
        /** @description The result of a change, or its preview. */
        ChangeOfProducedRecord: {
            /** @description The equivalent shell command. */
            command: string;
            /** @description Whether this is only a preview. */
            dry_run: boolean;
            /** @description Identifies what the change was planned on. Pass that of a preview as `if_state`. Null if the request alone decides the effect. */
            state: string | null;
            topic: string;
            /**
             * Format: int32
             * @description Null in a preview if the producer chooses the partition.
             */
            partition: number | null;
            /**
             * Format: int64
             * @description Null in a preview.
             */
            offset: number | null;
            /**
             * Format: uint
             * @description The sizes in bytes. Null for a null key or value.
             */
            key_size: number | null;
            /** Format: uint */
            value_size: number | null;
            /** Format: uint */
            header_count: number;
        };
        /** @description The result of a change, or its preview. */
        ChangeOfQuotaChange: {
            /** @description The equivalent shell command. */
            command: string;
            /** @description Whether this is only a preview. */
            dry_run: boolean;
            /** @description Identifies what the change was planned on. Pass that of a preview as `if_state`. Null if the request alone decides the effect. */
            state: string | null;
            changes: components["schemas"]["QuotaValueChange"][];
            /** @description Whether a limit is set for an entity that matches the caller's console session. */
            may_throttle_caller: boolean;
        };
        /** @description The result of a change, or its preview. */
        ChangeOfRecordsDeleted: {
            /** @description The equivalent shell command. */
            command: string;
            /** @description Whether this is only a preview. */
            dry_run: boolean;
            /** @description Identifies what the change was planned on. Pass that of a preview as `if_state`. Null if the request alone decides the effect. */
            state: string | null;
            /**
             * Format: int64
             * @description The number of offsets that are deleted in all partitions.
             */
            records: number;
            partitions: components["schemas"]["RecordsDeletedInPartition"][];
        };
        /** @description The result of a change, or its preview. */
        ChangeOfSchemaRegistration: {
            /** @description The equivalent shell command. */
            command: string;
            /** @description Whether this is only a preview. */
            dry_run: boolean;
            /** @description Identifies what the change was planned on. Pass that of a preview as `if_state`. Null if the request alone decides the effect. */
            state: string | null;
            /**
             * Format: int32
             * @description The version that the schema was checked against, or null for a new subject.
             */
            previous_version: number | null;
            /**
             * Format: int32
             * @description The version that already has this schema. Registering it again adds none.
             */
            existing_version: number | null;
            /** @description Whether the registry could not check compatibility in this dry run. It checks when the schema is registered. */
            is_unchecked: boolean;
            /**
             * Format: int32
             * @description The schema's ID. Null in a dry run.
             */
            id: number | null;
        };
        /** @description The result of a change, or its preview. */
        ChangeOfScramChange: {
            /** @description The equivalent shell command. */
            command: string;
            /** @description Whether this is only a preview. */
            dry_run: boolean;
            /** @description Identifies what the change was planned on. Pass that of a preview as `if_state`. Null if the request alone decides the effect. */
            state: string | null;
            /** @description The mechanisms that get their first credential. */
            created: components["schemas"]["ScramMechanism"][];
            /** @description The mechanisms whose credential is replaced or deleted. */
            replaced: components["schemas"]["ScramMechanism"][];
            /** @description The mechanisms with which the old password keeps working. */
            kept: components["schemas"]["ScramMechanism"][];
            /** @description Whether the caller's own session uses a credential that is replaced or deleted. */
            ends_own_session: boolean;
        };
        /** @description The result of a change, or its preview. */
        ChangeOfTopicCreated: {
            /** @description The equivalent shell command. */
            command: string;
            /** @description Whether this is only a preview. */
            dry_run: boolean;
            /** @description Identifies what the change was planned on. Pass that of a preview as `if_state`. Null if the request alone decides the effect. */
            state: string | null;
            /** Format: int32 */
            partitions: number;
            /** Format: int16 */
            replication_factor: number;
            /** @description The effective configuration. Empty if the caller may not describe it. */
            configs: {
                [key: string]: string;
            };
        };
        /** @description The result of a change, or its preview. */
        ChangeOfTopicDeleted: {
            /** @description The equivalent shell command. */
            command: string;
            /** @description Whether this is only a preview. */
            dry_run: boolean;
            /** @description Identifies what the change was planned on. Pass that of a preview as `if_state`. Null if the request alone decides the effect. */
            state: string | null;
            /** Format: uint */
            partitions: number;
            /**
             * Format: int64
             * @description Only in a preview.
             */
            records: number | null;
            /**
             * Format: int64
             * @description Only in a preview.
             */
            size_bytes: number | null;
            /**
             * Format: uint64
             * @description The size in tiered storage. Only in the preview of a tiered topic.
             */
            remote_bytes: number | null;
            /**
             * @description False if the caller lacks the Delete permission on the topic. The same permission on the cluster also
             *     suffices, but brokers do not report it.
             */
            has_permission: boolean;
        };
        /** @description The result of a change, or its preview. */
        ChangeOfTopicGrown: {
            /** @description The equivalent shell command. */
            command: string;
            /** @description Whether this is only a preview. */
            dry_run: boolean;
            /** @description Identifies what the change was planned on. Pass that of a preview as `if_state`. Null if the request alone decides the effect. */
            state: string | null;
            /** Format: uint */
            partitions_before: number;
            /** Format: int32 */
            partitions: number;
        };
        ClientMetric: {
            name: string;
            labels: {
                [key: string]: string;
            };
            /** @description Whether the metric is a sum rather than a gauge. */
            is_total: boolean;
            /** Format: double */
            value: number;
        };
        /** @description A client and its most recently pushed metrics. */
        ClientPage: {
            client: components["schemas"]["TelemetryClient"];
            metrics: components["schemas"]["ClientMetric"][];
        };
        /** @description One page of the client list. */
        Clients: {
            /** Format: uint */
            all: number;
            clients: components["schemas"]["TelemetryClient"][];
        };
        ClusterFigures: {
            /** Format: uint */
            brokers: number;
            /** Format: uint */
            brokers_up: number;
            /** Format: uint */
            voters: number;
            /**
             * Format: uint
             * @description Null if the quorum could not be described.
             */
            voters_up: number | null;
            /**
             * Format: int32
             * @description The active controller.
             */
            leader: number | null;
            /**
             * Format: uint
             * @description Without internal topics, like `partitions`.
             */
            topics: number;
            /** Format: uint */
            partitions: number;
            /** @description The addresses of up to three running brokers. */
            bootstrap_servers: string[];
            /**
             * Format: double
             * @description Like the other rates, an average of the last minute. Null if no broker reported it.
             */
            bytes_in_per_second: number | null;
            /** Format: double */
            bytes_out_per_second: number | null;
            /** Format: double */
            records_in_per_second: number | null;
        };
        /** @description The cluster's last hour. */
        ClusterHistory: {
            /**
             * Format: int64
             * @description This node's clock, in milliseconds since the Unix epoch.
             */
            now_ms: number;
            traffic: components["schemas"]["TrafficHistory"];
            /** @description The sum of the groups' lag in records, and the maximum in seconds. */
            lag: components["schemas"]["LagSeries"];
            /** @description The brokers whose current values are missing. Values that they reported earlier are kept. */
            missing: components["schemas"]["MissingNode"][];
        };
        /** @description The current lag of the groups. */
        ClusterLag: {
            /** Format: uint */
            groups: number;
            /**
             * Format: int64
             * @description The sum over all groups.
             */
            records: number;
            /** @description The five groups that are furthest behind in time. */
            slowest: components["schemas"]["LaggingGroup"][];
        };
        /** @description A problem of the cluster. New kinds may be added. */
        ClusterProblem: {
            severity: components["schemas"]["ProblemSeverity"];
            details: components["schemas"]["ProblemDetails"];
        };
        /** @description The traffic of the active clients on all brokers. */
        ClusterUsage: {
            rows: components["schemas"]["Load"][];
            /** @description The brokers whose traffic is left out. */
            missing: components["schemas"]["MissingNode"][];
        };
        /**
         * @description The cluster's health. On a controller-only node, which has no partition data, the fields that need it are
         *     null.
         */
        ClusterView: {
            id: string;
            health: string | null;
            complaints: string[];
            brokers: components["schemas"]["OverviewBroker"][];
            quorum: components["schemas"]["OverviewQuorum"] | null;
            /** Format: uint */
            topics: number | null;
            /** Format: uint */
            partitions: number | null;
            /** Format: uint */
            offline: number;
            /** Format: uint */
            under_min_isr: number;
            /** Format: uint */
            under_replicated: number;
            troubles: components["schemas"]["UnhealthyPartition"][];
        };
        /** @description A configuration key with its effective value. */
        ConfigEntry: {
            name: string;
            /** @description Null if it is sensitive or not set. */
            value: string | null;
            source: components["schemas"]["ConfigSource"];
            is_default: boolean;
            is_sensitive: boolean;
            /** @description Whether only the properties file can set it. */
            is_read_only: boolean;
            /** @description The key's documentation. */
            meaning: string | null;
            /** @description `boolean`, `string`, `int`, `short`, `long`, `double`, `list`, `class`, `password` or `unknown`. */
            type: string;
            /** @description The values at all levels, in order of precedence. */
            synonyms: components["schemas"]["ConfigSynonym"][];
        };
        ConfigKeyChange: {
            name: string;
            is_reset: boolean;
            /** @description If true, both values are null. */
            is_sensitive: boolean;
            /** @description The value that applies at the changed level before the change, if known. */
            before: string | null;
            /** @description The same after the change. Null after a reset if the broker does not report the next level's value. */
            after: string | null;
            /** @description Whether this broker's own value takes precedence over the changed cluster-wide default. */
            is_overridden: boolean;
        };
        /**
         * @description The level that sets a value. `broker` is one broker's dynamic configuration, `brokers` the cluster-wide default,
         *     and `file` the properties file.
         * @enum {string}
         */
        ConfigSource: "topic" | "broker" | "brokers" | "file" | "default" | "group" | "unknown";
        ConfigSynonym: {
            name: string;
            /** @description Null if it is sensitive. */
            value: string | null;
            source: components["schemas"]["ConfigSource"];
        };
        /** @description The connections that have all these attributes in common. */
        ConnectedClient: {
            client_id: string;
            software_name: string;
            software_version: string;
            principal: string;
            host: string;
            listener: string;
            /** Format: uint64 */
            connections: number;
        };
        /** @description A replica that waits for its repair. */
        DamagedReplica: {
            /** Format: int32 */
            node: number;
            topic: string;
            /** Format: int32 */
            partition: number;
            /**
             * Format: int64
             * @description The first offset that no other replica has provided. Null while the repair makes progress.
             */
            stuck_offset: number | null;
            /** @description The brokers that may have that offset, but do not respond. */
            awaited_brokers: number[];
        };
        DecodedField: {
            /** @description JSON as text, so that no number is rounded. */
            json: string;
            /** @description Whether `json` is truncated. */
            is_cut: boolean;
            /** Format: int32 */
            schema_id: number;
            format: components["schemas"]["SchemaFormat"];
        };
        /** @description The cluster's problems, fault tolerance and key figures, as far as the user may describe them. */
        Diagnosis: {
            cluster_id: string;
            /** @description Whether this node is only a controller, which has no data about brokers, partitions or groups. */
            is_controller_only: boolean;
            /** @description The verdict of `ottla health`: `healthy`, `degraded`, `down` or `unreachable`. Groups do not affect it. */
            health: string;
            /** @description What the verdict does not cover. */
            unchecked: components["schemas"]["Unchecked"][];
            /** @description Worst first. */
            problems: components["schemas"]["ClusterProblem"][];
            /** @description Null if the cluster could not be queried, like `figures`. */
            tolerance: components["schemas"]["FaultTolerance"] | null;
            figures: components["schemas"]["ClusterFigures"] | null;
            /** @description Null until lag has been sampled. */
            lag: components["schemas"]["ClusterLag"] | null;
            /** @description The nodes whose disks, warnings and traffic are unknown. */
            missing: components["schemas"]["MissingNode"][];
            /** @description The last repairs of damaged replicas, the newest first. */
            repairs: components["schemas"]["EndedRepair"][];
        };
        /** @description The used share of a broker's fullest disk, from 0 to 1. */
        DiskHistory: {
            /** Format: int32 */
            node: number;
            used: (number | null)[];
        };
        /**
         * @description The state of a disk by the node's `ottla.disk.*` thresholds. A full disk rejects produce requests.
         * @enum {string}
         */
        DiskLevel: "ok" | "low" | "full";
        /** @enum {string} */
        DisplayEncoding: "utf-8" | "hex";
        DisplayHeader: {
            key: string;
            value: components["schemas"]["DisplayText"] | null;
        };
        /** @description A record formatted for display. */
        DisplayRecord: {
            /** Format: int64 */
            timestamp: number;
            /** Format: int32 */
            partition: number;
            /** Format: int64 */
            offset: number;
            /** Format: uint */
            size: number;
            key: components["schemas"]["DisplayText"] | null;
            value: components["schemas"]["DisplayText"] | null;
            headers: components["schemas"]["DisplayHeader"][];
            /** @description Null for a record that is not part of a transaction. */
            transaction: components["schemas"]["TransactionOutcome"] | null;
        };
        /** @description Bytes formatted for display. */
        DisplayText: {
            text: string;
            encoding: components["schemas"]["DisplayEncoding"];
            /**
             * Format: uint
             * @description The size before truncation.
             */
            size: number;
            is_cut: boolean;
        };
        /** @description The outcome of a repair. */
        EndedRepair: {
            /** Format: int64 */
            time_ms: number;
            /** Format: int32 */
            node: number;
            topic: string;
            /** Format: int32 */
            partition: number;
            /** @description Whether the replica goes on without records that no replica had. */
            has_lost_records: boolean;
        };
        /** @description The body of an error response. */
        ErrorBody: {
            /** @description A message for people. */
            error: string;
        };
        /** @description The effect of the failure of a node or rack. The cluster survives it if there is none. */
        FailureEffect: {
            /** @description The node id or the rack. */
            name: string;
            /**
             * Format: uint
             * @description The partitions that would lose their last in-sync replica.
             */
            offline: number;
            /**
             * Format: uint
             * @description The other partitions that would fall below `min.insync.replicas`.
             */
            under_min_isr: number;
            /** @description The first five topics of those partitions. */
            topics: string[];
            /** @description Whether the metadata quorum would lose its majority. */
            loses_quorum: boolean;
        };
        /** @description The effects of one further failure. Partitions that are already unavailable are not counted again. */
        FaultTolerance: {
            /** @description One entry for each running broker and voter. */
            nodes: components["schemas"]["FailureEffect"][];
            /** @description One entry for each rack with a running broker. */
            racks: components["schemas"]["FailureEffect"][];
            /**
             * Format: uint
             * @description The number of further voter failures that the quorum survives. Null if it has no majority now, or if the user may not describe it.
             */
            spare_voters: number | null;
            /** @description The running nodes whose rack is unknown, such as controller-only nodes. `racks` assumes that they survive. */
            nodes_without_rack: number[];
            /**
             * Format: uint
             * @description The number of topics whose `min.insync.replicas` the user may not read. It is taken to be 1.
             */
            topics_without_min_isr: number;
        };
        FeatureLevel: {
            name: string;
            /**
             * Format: int16
             * @description The finalized level. Zero means that the feature is off.
             */
            level: number;
            /**
             * Format: int16
             * @description The lowest level that the responding node supports.
             */
            min: number;
            /**
             * Format: int16
             * @description The highest level that the responding node supports.
             */
            max: number;
            /** @description The release name of a `metadata.version`, such as `4.3-IV0`. */
            release: string | null;
        };
        /** @description One page of the group list. */
        GroupList: {
            /**
             * Format: uint
             * @description The number of groups that match the filters.
             */
            all: number;
            groups: components["schemas"]["GroupRow"][];
            /** @description The reasons why groups or their details are missing. */
            notices: string[];
        };
        /** @description The unacknowledged records of a share group. */
        GroupMember: {
            id: string;
            /** @description The `group.instance.id` of a static member. */
            instance: string | null;
            client: string;
            host: string;
            /** Format: int32 */
            epoch: number | null;
            /** @description The assigned partitions, as in `orders-0`. */
            partitions: string[];
            /**
             * Format: int64
             * @description The lag in the assigned partitions. Null in a share group, whose members share partitions.
             */
            lag: number | null;
            /** @description Streams groups only. */
            tasks: components["schemas"]["StreamsTasks"] | null;
            /**
             * Format: int64
             * @description Share groups only: the records that were delivered and are not acknowledged yet.
             */
            in_flight?: number;
            /**
             * Format: int64
             * @description How long the oldest of them has been held.
             */
            held_ms?: number;
            /**
             * Format: int16
             * @description Their highest delivery count.
             */
            deliveries?: number;
        };
        GroupOffsetMove: {
            topic: string;
            /** Format: int32 */
            partition: number;
            /**
             * Format: int64
             * @description The old offset. Null in a partition without one.
             */
            from: number | null;
            /** Format: int64 */
            to: number;
            /**
             * Format: int64
             * @description The number of offsets in the log that are skipped, or, if negative, read again. Without `from`, they are counted from the
             *     start of the log, as in the lag.
             */
            skipped: number | null;
            /** @description Whether the requested offset is outside the log, so that the log's start or end is used. */
            is_clamped: boolean;
        };
        /**
         * @description A group's members, and every partition that is assigned or has a committed offset. A group without members also lists the
         *     other partitions of its topics.
         */
        GroupPage: {
            name: string;
            /** @description classic, consumer, share or streams. */
            type: string;
            state: string;
            protocol: string;
            assignor: string;
            /**
             * Format: int32
             * @description The group epoch. Null for a classic group.
             */
            epoch: number | null;
            /**
             * Format: int32
             * @description The target assignment epoch. Null for a classic group.
             */
            assignment_epoch: number | null;
            /**
             * Format: int64
             * @description The total lag over all partitions whose lag is known, or null if there is no such partition.
             */
            lag: number | null;
            /**
             * Format: int64
             * @description The estimated age of the oldest unconsumed record, or null if it is not known yet.
             */
            lag_seconds: number | null;
            /**
             * Format: int64
             * @description Share groups only: the records that were released or timed out and wait for another delivery.
             */
            waiting: number | null;
            members: components["schemas"]["GroupMember"][];
            partitions: components["schemas"]["GroupPartition"][];
            /** @description The group's problems, worst first. */
            problems: components["schemas"]["GroupProblem"][];
            /** @description The reasons why lag or in-flight records are missing. */
            notices: string[];
        };
        /** @description The unacknowledged records of a share group. */
        GroupPartition: {
            topic: string;
            /** Format: int32 */
            partition: number;
            /**
             * Format: int64
             * @description The committed offset, or a share group's start offset.
             */
            committed: number | null;
            /**
             * Format: int64
             * @description The log start offset.
             */
            first_offset: number | null;
            /**
             * Format: int64
             * @description The log end offset (the high watermark).
             */
            next_offset: number | null;
            /** Format: int64 */
            lag: number | null;
            /**
             * Format: int64
             * @description The estimated age of the oldest unconsumed record.
             */
            lag_seconds: number | null;
            /** @description Whether a member owns the partition, but the committed offset stays at a record that is over a minute old. */
            is_stuck: boolean;
            /** @description The ID of the member that owns the partition. In a share group, one of the members that share it. */
            member: string | null;
            /**
             * Format: uint
             * @description The number of members that are assigned the partition. It exceeds 1 only in a share group.
             */
            owners: number;
            /**
             * Format: int64
             * @description Share groups only: the records that were delivered and are not acknowledged yet.
             */
            in_flight?: number;
            /**
             * Format: int64
             * @description How long the oldest of them has been held.
             */
            held_ms?: number;
            /**
             * Format: int16
             * @description Their highest delivery count.
             */
            deliveries?: number;
        };
        GroupProblem: {
            kind: components["schemas"]["GroupProblemKind"];
            /** @description The cause and the fix, in English. */
            message: string;
            /**
             * Format: uint
             * @description The number of affected partitions, or of members for `idle_members`.
             */
            count: number;
            /**
             * Format: int64
             * @description The number of affected records.
             */
            records: number;
            /** @description The first few affected partitions. */
            partitions: string[];
        };
        /**
         * @description The kinds of problem, worst first.
         * @enum {string}
         */
        GroupProblemKind: "before_log_start" | "after_log_end" | "not_ready" | "stuck" | "no_members" | "unassigned" | "rebalancing" | "idle_members";
        GroupRow: {
            name: string;
            state: string;
            /** @description classic, consumer, share or streams. */
            type: string;
            protocol: string;
            /** Format: int32 */
            coordinator: number;
            /**
             * Format: uint
             * @description The member count, or null if the group could not be described.
             */
            members: number | null;
            /** @description The topics in which the group has offsets or assigned partitions. */
            topics: string[];
            /**
             * Format: int64
             * @description The total lag over all partitions whose lag is known.
             */
            lag: number;
            /**
             * Format: int64
             * @description The largest lag of any partition, or null if none is known.
             */
            most_lag: number | null;
            /**
             * Format: int64
             * @description The estimated age of the oldest unconsumed record, or null if it is not known yet.
             */
            lag_seconds: number | null;
        };
        HistoryGap: {
            /** Format: int32 */
            node: number;
            /**
             * Format: int64
             * @description The end of the last period without its values.
             */
            until_ms: number;
        };
        /**
         * @description Consumer lag over time. It is sampled from the user's first request until 15 minutes after the last one, for the
         *     groups that the user may describe. Null marks a gap.
         */
        LagSeries: {
            /**
             * Format: int64
             * @description The usual interval between two samples.
             */
            step_ms: number;
            times_ms: number[];
            records: (number | null)[];
            /** @description The estimated age of the oldest unconsumed record. */
            seconds: (number | null)[];
        };
        LaggingGroup: {
            group: string;
            /** Format: int64 */
            records: number;
            /**
             * Format: int64
             * @description The estimated age of the oldest unconsumed record.
             */
            seconds: number;
            /** Format: uint */
            members: number | null;
        };
        /** @description A row of a ranking. */
        Load: {
            user: string;
            /** @description Null in a ranking of users. */
            client_id: string | null;
            /** @description The three busiest. */
            topics: string[];
            /** Format: double */
            bytes_in_per_second: number;
            /** Format: double */
            bytes_out_per_second: number;
            /** Format: double */
            requests_per_second: number;
            /** Format: double */
            errors_per_second: number;
        };
        LogDirReplica: {
            topic: string;
            /** Format: int32 */
            partition: number;
            /** Format: uint64 */
            size: number;
            /**
             * Format: int64
             * @description Its lag in records behind the high watermark or, for a future replica, behind the current one.
             */
            offset_lag: number;
            /** @description Whether it is a copy that is being moved into this directory. */
            is_future: boolean;
        };
        /** @description A logger with its effective level. */
        LoggerLevel: {
            name: string;
            level: string;
        };
        Messages: {
            messages: components["schemas"]["DisplayRecord"][];
            /**
             * Format: uint64
             * @description The number of records that were examined.
             */
            scanned: number;
            /**
             * Format: uint64
             * @description The number of those that match.
             */
            matched: number;
            is_filtered: boolean;
            /** @description Whether the whole requested range was read. The range of a search from `latest` is the whole log. */
            is_whole: boolean;
            /**
             * Format: uint
             * @description Always 0: all partitions are read.
             */
            partitions_left_out: number;
            /** @description Errors that left the result incomplete. */
            troubles: string[];
            note: string;
        };
        /** @description A topic that a mirror no longer follows. */
        MirrorFailure: {
            topic: string;
            problem: string;
        };
        /** @description A mirror into this cluster. */
        MirrorRow: {
            name: string;
            /** @description The source's bootstrap servers. */
            source: string;
            /** @description `starting`, `mirroring`, `paused`, `stopping`, `stopped`, `failed` or `unknown`. */
            state: string;
            /**
             * Format: int64
             * @description The number of offsets that the source has and this cluster lacks.
             */
            lag: number | null;
            /**
             * Format: int64
             * @description The age of the last consistent point. Null before the first.
             */
            point_age_ms: number | null;
            /** @description Whether there has been no point for five minutes, although the mirror is neither paused nor stopped. */
            is_overdue: boolean;
            /** @description Why there is no newer point, or why the release does not proceed. */
            problem: string | null;
            /**
             * Format: uint
             * @description The number of topics that are no longer followed.
             */
            failed_topics: number;
            /** @description The first of them. */
            failures: components["schemas"]["MirrorFailure"][];
            /** @description What else a failover would lack or change, such as schemas and the offsets of groups. */
            warnings: string[];
        };
        /** @description A node whose report is not available. */
        MissingNode: {
            /** Format: int32 */
            node: number;
            reason: components["schemas"]["MissingReason"];
            detail: string;
        };
        /**
         * @description The reason why a report is not available: the node does not respond, it ends the TLS or SASL handshake, the user lacks
         *     DESCRIBE_CONFIGS on the cluster, or the node runs Apache Kafka or an older Ottla.
         * @enum {string}
         */
        MissingReason: "unreachable" | "refused" | "denied" | "unsupported";
        MovingPartition: {
            topic: string;
            /** Format: int32 */
            partition: number;
            /** @description The replicas before the reassignment. */
            from: number[];
            /** @description The target replicas. */
            to: number[];
            /**
             * Format: uint64
             * @description The bytes to copy. Null if no current replica reported its size.
             */
            bytes: number | null;
            /** Format: uint64 */
            bytes_copied: number;
            /** @description Whether it belongs to the run in progress on this node. */
            is_own: boolean;
        };
        /** @description The node's detailed status, as returned by `/api/node`. */
        Node: {
            /** Format: int32 */
            node_id: number;
            cluster_id: string;
            roles: string[];
            state: string;
            /**
             * Format: uint8
             * @description The numeric value of Kafka's `BrokerState`.
             */
            broker_state: number;
            is_ready: boolean;
            obstacles: string[];
            notices: string[];
            quorum: components["schemas"]["Quorum"];
            version: string;
        };
        /** @description A node's open connections. */
        NodeConnections: {
            /** Format: uint64 */
            total: number;
            /** @description Up to 500 clients, those with the most connections first. */
            clients: components["schemas"]["ConnectedClient"][];
        };
        /** @description A node's connections, or the reason why it does not report them. */
        NodeConnectionsResult: {
            connections: components["schemas"]["NodeConnections"] | null;
            missing: components["schemas"]["MissingNode"] | null;
        };
        /** @description A file system with log directories. */
        NodeDisk: {
            dirs: string[];
            level: components["schemas"]["DiskLevel"];
            /** Format: uint64 */
            total_bytes: number;
            /** Format: uint64 */
            free_bytes: number;
            /**
             * Format: uint64
             * @description The estimated time until produce requests are rejected. Null if the disk is not filling.
             */
            full_in_seconds: number | null;
        };
        /** @description The nodes of the cluster. */
        NodeList: {
            /** @description Sorted by id. */
            nodes: components["schemas"]["NodeRow"][];
            /** @description Whether a controller-only node responds. It knows neither partitions nor the addresses of brokers. */
            is_controller_view: boolean;
            quorum: components["schemas"]["NodeQuorum"] | null;
            /** @description The reason why `quorum` is null. */
            quorum_error: string | null;
            features: components["schemas"]["FeatureLevel"][];
        };
        /** @description A log directory of a broker. */
        NodeLogDir: {
            path: string;
            /** @description The error, if the directory is offline. */
            error: string | null;
            /** @description Whether it takes no new replicas. */
            is_cordoned: boolean;
            /**
             * Format: uint64
             * @description The size of its disk in bytes, if the broker reports it.
             */
            total: number | null;
            /**
             * Format: uint64
             * @description The usable bytes of its disk.
             */
            free: number | null;
            /**
             * Format: uint64
             * @description The size of its replicas in bytes.
             */
            size: number;
            /** Format: uint */
            replicas: number;
            /** @description Its 100 largest replicas, the largest first. */
            largest: components["schemas"]["LogDirReplica"][];
        };
        /** @description The KRaft metadata quorum. */
        NodeQuorum: {
            /** Format: int32 */
            leader: number;
            /** Format: int32 */
            epoch: number;
            /** Format: int64 */
            high_watermark: number;
            /**
             * Format: uint
             * @description The number of further voter failures that it tolerates. Null without a majority.
             */
            survives: number | null;
            /** @description Voters first, then observers. */
            members: components["schemas"]["NodeQuorumMember"][];
        };
        NodeQuorumMember: {
            /** Format: int32 */
            id: number;
            is_voter: boolean;
            /**
             * Format: int64
             * @description Its lag behind the leader in records.
             */
            lag: number | null;
            /**
             * Format: int64
             * @description The time since it last caught up, by the leader's clock.
             */
            caught_up_ago_ms: number | null;
        };
        /** @description A broker, a controller, or both. Fields that are unknown or do not apply are null. */
        NodeRow: {
            /** Format: int32 */
            id: number;
            is_broker: boolean;
            is_controller: boolean;
            state: components["schemas"]["NodeRowState"];
            address: string | null;
            rack: string | null;
            /** @description The Ottla release. */
            version: string | null;
            /** Format: uint64 */
            uptime_ms: number | null;
            scrub: components["schemas"]["ScrubReport"] | null;
            /** @description The reasons why it is not ready, and its warnings. */
            notices: string[];
            /** @description The reason why a request for the version failed. Apache Kafka nodes do not report theirs. */
            missing_report: components["schemas"]["MissingNode"] | null;
            /**
             * Format: uint
             * @description The number of partitions that it leads.
             */
            leaders: number | null;
            /** Format: uint */
            replicas: number | null;
            /**
             * Format: uint
             * @description The number of its replicas that are not in the ISR.
             */
            out_of_sync: number | null;
            /**
             * Format: uint64
             * @description The size of its replicas in bytes.
             */
            size: number | null;
            /**
             * Format: double
             * @description The used fraction of its fullest disk, from 0 to 1.
             */
            disk_usage: number | null;
            /** Format: uint */
            offline_log_dirs: number;
            /** @description Whether all of its log directories are cordoned, as after a drain. */
            is_cordoned: boolean;
            /** @description The reason why the disk usage of an unfenced broker is missing. */
            error: string | null;
        };
        NodeRowState: "up" | "fenced" | "unreachable" | "unknown";
        /** @description The node's status and traffic, and the cluster's health. */
        Overview: {
            /** @description The logged-in user. Null if authentication is disabled. */
            user: string | null;
            node: components["schemas"]["Node"];
            traffic: {
                [key: string]: number;
            };
            cluster: components["schemas"]["ClusterView"] | null;
            /** @description The error, if the cluster could not be queried. */
            error: string | null;
        };
        OverviewBroker: {
            /** Format: int32 */
            id: number;
            address: string;
            rack: string | null;
            is_fenced: boolean;
            /** Format: uint */
            leads: number;
            /** Format: uint */
            replicas: number;
            /** Format: uint */
            behind: number;
        };
        OverviewMember: {
            /** Format: int32 */
            id: number;
            votes: boolean;
            /** Format: int64 */
            lag: number;
            /** Format: int64 */
            caught_up_ms: number;
            leads: boolean;
        };
        OverviewQuorum: {
            /** Format: int32 */
            leader: number;
            /** Format: int32 */
            epoch: number;
            /** Format: int64 */
            high_watermark: number;
            /**
             * Format: uint
             * @description The number of further voter failures that the quorum tolerates.
             */
            survives: number | null;
            members: components["schemas"]["OverviewMember"][];
        };
        PlanBroker: {
            /** Format: int32 */
            id: number;
            before: components["schemas"]["PlanLoad"];
            after: components["schemas"]["PlanLoad"];
        };
        /** @description A broker's share of the topics that the plan covers. */
        PlanLoad: {
            /** Format: uint */
            replicas: number;
            /**
             * Format: uint
             * @description The number of partitions whose preferred leader it is.
             */
            leaders: number;
            /** Format: uint64 */
            bytes: number;
        };
        PlanLogDir: {
            /** Format: int32 */
            broker: number;
            path: string;
        };
        PlanMove: {
            topic: string;
            /** Format: int32 */
            partition: number;
            /** @description The current replicas, the preferred leader first. */
            from: number[];
            /** @description The target replicas. */
            to: number[];
            /** @description The log directories that the plan chooses. */
            log_dirs: components["schemas"]["PlanLogDir"][];
            /**
             * Format: uint64
             * @description The bytes to copy.
             */
            bytes: number;
        };
        /** @description A plan that can be started within 15 minutes, by the same user on the same node. */
        PlanPreview: {
            id: string;
            totals: components["schemas"]["PlanTotals"];
            brokers: components["schemas"]["PlanBroker"][];
            /** @description The 1,000 largest moves. */
            moves: components["schemas"]["PlanMove"][];
            /** @description Problems that make the plan less exact, such as a broker that did not report its disks. */
            warnings: string[];
            /** @description The topics that reject `acks=all` while they move, because `min.insync.replicas` exceeds their replication factor. */
            blocked_topics: string[];
        };
        PlanTotals: {
            /**
             * Format: uint
             * @description The number of partitions that change.
             */
            partitions: number;
            /**
             * Format: uint
             * @description The number of replicas that move to another broker.
             */
            replicas: number;
            /**
             * Format: uint64
             * @description The bytes to copy.
             */
            bytes: number;
            /**
             * Format: uint
             * @description The number of partitions that are already moving. A rebalance then only waits for them, elects their
             *     preferred leaders and removes the throttles.
             */
            awaited: number;
            /**
             * Format: uint
             * @description The number of reassignments that a drain cancels, because their target is leaving or down.
             */
            cancelled: number;
        };
        /** @description The kind and the parameters of a problem. */
        ProblemDetails: {
            /** @constant */
            kind: "cluster_unavailable";
            /** Format: int32 */
            node: number;
            error: string;
        } | {
            /** @constant */
            kind: "no_quorum";
            voters: number[];
            down: number[];
            /** Format: uint */
            majority: number;
            error: string | null;
        } | {
            /** @constant */
            kind: "shared_address";
            nodes: number[];
            address: string;
        } | {
            /** @constant */
            kind: "clients_refused";
            /** Format: int32 */
            node: number;
            error: string;
        } | {
            /** @constant */
            kind: "replica_damaged";
            replica: components["schemas"]["DamagedReplica"];
            stops_consumers: boolean;
        } | {
            /** @constant */
            kind: "more_replicas_damaged";
            /** Format: int32 */
            node: number;
            /** Format: uint64 */
            count: number;
        } | {
            /** @constant */
            kind: "partitions_offline";
            partitions: components["schemas"]["AffectedPartitions"];
        } | {
            /** @constant */
            kind: "under_min_isr";
            partitions: components["schemas"]["AffectedPartitions"];
        } | {
            /** @constant */
            kind: "under_replicated";
            partitions: components["schemas"]["AffectedPartitions"];
            is_serving: boolean;
        } | {
            /** @constant */
            kind: "partitions_moving";
            partitions: components["schemas"]["AffectedPartitions"];
        } | {
            /** @constant */
            kind: "moving_under_min_isr";
            partitions: components["schemas"]["AffectedPartitions"];
        } | {
            /** @constant */
            kind: "tier_store_failing";
            nodes: number[];
            store: string;
            error: string;
        } | {
            /** @constant */
            kind: "tier_metadata_loading";
            nodes: number[];
        } | {
            /** @constant */
            kind: "tier_partitions_failing";
            partitions: components["schemas"]["AffectedPartitions"];
            error: string;
        } | {
            /** @constant */
            kind: "tier_upload_lag";
            partitions: components["schemas"]["AffectedPartitions"];
            /** Format: uint64 */
            lag_bytes: number;
            /** Format: int64 */
            lag_ms: number;
        } | {
            /** @constant */
            kind: "broker_down";
            /** Format: int32 */
            node: number;
            address: string;
            is_fenced: boolean;
            is_controller_up: boolean;
        } | {
            /** @constant */
            kind: "broker_unreachable";
            /** Format: int32 */
            node: number;
            address: string;
            error: string;
        } | {
            /** @constant */
            kind: "voters_down";
            nodes: number[];
            /** Format: uint */
            spare: number;
        } | {
            /** @constant */
            kind: "disk_space";
            /** Format: int32 */
            node: number;
            disk: components["schemas"]["NodeDisk"];
        } | {
            /** @constant */
            kind: "directory_offline";
            /** Format: int32 */
            node: number;
            dir: string;
        } | {
            /** @constant */
            kind: "directory_stalled";
            /** Format: int32 */
            node: number;
            dir: string;
        } | {
            /** @constant */
            kind: "group_stuck";
            group: string;
            topic: string;
            /** Format: int32 */
            partition: number;
            /** Format: int64 */
            offset: number;
            /** Format: int64 */
            seconds: number;
            /** Format: int64 */
            period_ms: number;
            is_committed: boolean;
        } | {
            /** @constant */
            kind: "lag_growing";
            group: string;
            /** Format: int64 */
            records: number;
            /** Format: int64 */
            seconds: number;
            /** Format: int64 */
            growth: number;
            /** Format: int64 */
            period_ms: number;
            has_members: boolean;
        } | {
            /** @constant */
            kind: "more_lag_growing";
            /** Format: uint */
            groups: number;
        } | {
            /** @constant */
            kind: "node_notice";
            /** Format: int32 */
            node: number;
            text: string;
        } | {
            /** @constant */
            kind: "mixed_versions";
            versions: string[];
        };
        /**
         * @description The severity of a problem. With a critical one, clients' requests fail now.
         * @enum {string}
         */
        ProblemSeverity: "critical" | "warning" | "notice";
        /** @description This node's view of the metadata quorum. */
        Quorum: {
            /** Format: int32 */
            leader: number | null;
            /** Format: int32 */
            epoch: number;
            voters: number[];
        };
        /** @description One part of a quota's entity. An entity is a user, a client ID, both, or an IP address. */
        QuotaEntityPart: {
            type: components["schemas"]["QuotaEntityType"];
            /** @description Null for the default, which applies to each user, client ID or address that has no quota of its own. */
            name: string | null;
        };
        /** @enum {string} */
        QuotaEntityType: "user" | "client-id" | "ip";
        QuotaList: {
            /**
             * Format: uint
             * @description The number of entities that match the filter.
             */
            all: number;
            quotas: components["schemas"]["QuotaRow"][];
        };
        QuotaRow: {
            entity: components["schemas"]["QuotaEntityPart"][];
            /** @description The limits on each broker, by Kafka's key, such as `producer_byte_rate`. */
            values: {
                [key: string]: number;
            };
        };
        QuotaValueChange: {
            key: string;
            /** Format: double */
            before: number | null;
            /** Format: double */
            after: number | null;
        };
        /** @description The reassignments in progress. */
        ReassignmentStatus: {
            /** @description The last rebalance or drain that this node has started since its own start. */
            run: components["schemas"]["RunStatus"] | null;
            /**
             * Format: uint
             * @description The number of partitions that are moving between brokers.
             */
            all: number;
            /** @description The first 200 of them. */
            partitions: components["schemas"]["MovingPartition"][];
            /** @description Whether replication throttles are set although nothing is moving, as after an interrupted run. */
            has_leftover_throttles: boolean;
            /**
             * Format: int64
             * @description The lowest replication throttle of any broker, in bytes per second. Null during this node's own run.
             */
            throttle: number | null;
            /** @description The error, if the reassignments or the throttles could not be listed. */
            error: string | null;
        };
        /** @description A key, a value, or part of a header. */
        RecordField: {
            /** @description The first bytes, in Base64. They are truncated if there are fewer than `size`. */
            base64: string;
            /**
             * Format: uint
             * @description The full size in bytes.
             */
            size: number;
            /** @description The key or value as the schema registry decodes it. */
            decoded: components["schemas"]["DecodedField"] | null;
            /** @description The reason why bytes that start like a registry's encoding could not be decoded. */
            decode_error: string | null;
        };
        RecordHeader: {
            key: components["schemas"]["RecordField"];
            value: components["schemas"]["RecordField"] | null;
        };
        /** @description A record, or a placeholder for a batch that cannot be read. */
        RecordRow: {
            /** Format: int32 */
            partition: number;
            /** Format: int64 */
            offset: number;
            /**
             * Format: int64
             * @description Milliseconds since 1970, or -1.
             */
            timestamp: number;
            /** @description The digits of a timestamp that JavaScript would round. Null for any other. */
            exact_timestamp: string | null;
            /** @description Whether the broker set the timestamp (`LogAppendTime`). */
            is_append_time: boolean;
            /**
             * Format: uint
             * @description The uncompressed size in bytes.
             */
            size: number;
            /** @description The compression codec of the batch. */
            compression: string;
            /** @description Null for a record that is not part of a transaction. */
            transaction: components["schemas"]["TransactionOutcome"] | null;
            key: components["schemas"]["RecordField"] | null;
            /** @description Null for a tombstone. */
            value: components["schemas"]["RecordField"] | null;
            /** @description The first headers, in order. */
            headers: components["schemas"]["RecordHeader"][];
            /**
             * Format: uint
             * @description The number of headers that the record has.
             */
            header_count: number;
            /** @description Whether any bytes or headers are missing from this copy. */
            is_cut: boolean;
            /** @description Set if this row stands for a whole batch whose records cannot be read. */
            unreadable: components["schemas"]["UnreadableBatch"] | null;
        };
        RecordsDeletedInPartition: {
            /** Format: int32 */
            partition: number;
            /** Format: int64 */
            start_offset: number;
            /** Format: int64 */
            new_start_offset: number;
            /** Format: int64 */
            records: number;
        };
        /** @description The matching records between two cursors. */
        RecordsPage: {
            /** @description In reading order: by offset within a partition, and by timestamp between partitions. */
            records: components["schemas"]["RecordRow"][];
            /** @description The cursor before the page. Read backward from it for older records. */
            older: string;
            /** @description The cursor after the page. Read forward from it for newer records. */
            newer: string;
            /**
             * Format: uint64
             * @description The number of offsets that the page covers. Offsets count transaction markers and compacted records too.
             */
            covered: number;
            /**
             * Format: uint64
             * @description The number of offsets left in the reading direction.
             */
            remaining: number;
            /**
             * Format: uint64
             * @description The number of offsets in the other direction.
             */
            behind: number;
            /**
             * Format: uint64
             * @description The number of offsets that `read_committed` hides because they are after the last stable offset.
             */
            unstable: number;
            /**
             * Format: uint64
             * @description The number of records that a search could not decode, so that it saw only their raw bytes.
             */
            undecoded: number;
            /** @description Whether the time limit ended the page before it was full. The next request continues it. */
            is_partial: boolean;
            /**
             * Format: uint
             * @description The number of partitions of the topic.
             */
            partitions: number;
            /** @description The partitions that could not be read. The cursors keep their positions. */
            troubles: string[];
        };
        /** @description The backups and mirrors that the user may describe. */
        Recovery: {
            backups: components["schemas"]["BackupRow"][];
            mirrors: components["schemas"]["MirrorRow"][];
            /** @description Why the backups are unknown, if they are. */
            backups_error: string | null;
            /** @description Why the mirrors are unknown, if they are. */
            mirrors_error: string | null;
        };
        /** @description An entry of the route index. */
        RouteInfo: {
            /** @description The path, after the method unless that is GET. */
            path: string;
            /** @description A summary. */
            what: string;
        };
        RunMessage: {
            text: string;
            is_warning: boolean;
        };
        /** @enum {string} */
        RunPhase: "running" | "cancelling" | "done" | "cancelled" | "failed";
        /** @description A rebalance or a drain that this node has started. */
        RunStatus: {
            id: string;
            /** @description The brokers that it drains. Empty for a rebalance. */
            drain: number[];
            /** @description The user who started it. Null if authentication is disabled. */
            user: string | null;
            phase: components["schemas"]["RunPhase"];
            /**
             * Format: int64
             * @description The limit in bytes per second, if there is one.
             */
            throttle: number | null;
            /** Format: uint64 */
            started_ms: number;
            /** Format: uint64 */
            ended_ms: number | null;
            /** Format: uint */
            partitions: number;
            /** Format: uint */
            partitions_left: number;
            /** Format: uint64 */
            bytes: number;
            /** Format: uint64 */
            bytes_copied: number;
            /** @description Its last 50 steps and warnings, the oldest first. */
            messages: components["schemas"]["RunMessage"][];
            /** @description The cause, if it has failed. */
            error: string | null;
        };
        /**
         * @description The language of a schema, named as in the registry's API. `JSON` is JSON Schema.
         * @enum {string}
         */
        SchemaFormat: "AVRO" | "PROTOBUF" | "JSON";
        /** @description A schema that another schema imports. */
        SchemaReference: {
            /** @description The Avro type name, Protobuf import path or JSON Schema `$ref`. */
            name: string;
            subject: string;
            /** Format: int32 */
            version: number;
        };
        ScramCredentialInfo: {
            mechanism: components["schemas"]["ScramMechanism"];
            /** Format: int32 */
            iterations: number;
        };
        /** @enum {string} */
        ScramMechanism: "SCRAM-SHA-256" | "SCRAM-SHA-512";
        ScramUser: {
            name: string;
            credentials: components["schemas"]["ScramCredentialInfo"][];
        };
        ScramUserList: {
            /**
             * Format: uint
             * @description The number of users that match the filter.
             */
            all: number;
            users: components["schemas"]["ScramUser"][];
        };
        /** @description What a broker has found and repaired since it started. */
        ScrubReport: {
            /**
             * Format: uint64
             * @description The replicas that are damaged now.
             */
            damaged_replicas: number;
            /** Format: uint64 */
            damage_found: number;
            /**
             * Format: uint64
             * @description The repairs that have restored every record.
             */
            repairs: number;
            /**
             * Format: uint64
             * @description The time since the oldest data was last checked.
             */
            unchecked_age_ms: number;
        };
        /** @description How this node is secured. Any client can learn the same from the Kafka protocol. */
        SecurityStatus: {
            /** @description Whether `authorizer.class.name` is set. */
            has_authorizer: boolean;
            /** @description The SASL mechanisms of this node's client listeners. */
            sasl_mechanisms: string[];
            /** @description The caller's principal. */
            principal: string;
            /** @description Whether the caller has DESCRIBE on the cluster, which shows ACLs and SCRAM users. */
            can_describe: boolean;
            /** @description Whether the caller has ALTER on the cluster, which changes ACLs and SCRAM users. */
            can_alter: boolean;
        };
        /** @description The caller's session. It does not fail if the cluster is unavailable. */
        Session: {
            /** @description The logged-in user. Null if authentication is disabled. */
            user: string | null;
            /** @description The node that serves this API. */
            node: components["schemas"]["Node"];
            /** @description Ottla's version on this node. */
            version: string;
            /** @description Whether the port accepts changes from this client. The user's ACLs apply too. */
            can_change: boolean;
            /** @description The reason, if `can_change` is false. */
            reason: string | null;
            /** @description Whether `ottla.ops.read.only` is set. */
            is_read_only: boolean;
            /** @description Whether a schema registry is configured. */
            has_schema_registry: boolean;
        };
        /** @description The tasks of a streams group member. A task's name is its subtopology and its partition, as in `0_3`. */
        StreamsTasks: {
            /** @description The ID of the application instance that runs the member. */
            process: string;
            active: string[];
            standby: string[];
            warmup: string[];
        };
        /** @description A version of a subject. */
        SubjectDetails: {
            subject: string;
            /** @description The topic that the subject is named after, if it exists. */
            topic: string | null;
            role: components["schemas"]["SubjectRole"] | null;
            /** @description All versions, the oldest first. */
            versions: number[];
            /** Format: int32 */
            version: number;
            /** Format: int32 */
            id: number;
            format: components["schemas"]["SchemaFormat"];
            schema: string;
            references: components["schemas"]["SchemaReference"][];
            /** @description The messages of a Protobuf schema. Records have the first unless they name another. */
            messages: string[];
            /** @description The subject's compatibility level, or else the registry's. Null if the registry does not report one. */
            compatibility: string | null;
            /** @description The reason why the console cannot decode or encode records with this schema. */
            problem: string | null;
            /** @description Whether the user's ACLs allow changes to this subject. */
            may_change: boolean;
        };
        /** @description One page of the subjects that the user may see, sorted by name. */
        SubjectList: {
            /** @description The registry's URL, or null if none is configured. */
            registry: string | null;
            /** @description Whether the user's ACLs may hide subjects. */
            is_restricted: boolean;
            /**
             * Format: uint
             * @description The number of matching subjects.
             */
            all: number;
            subjects: components["schemas"]["SubjectRow"][];
        };
        /**
         * @description The part of a topic's records that a subject describes.
         * @enum {string}
         */
        SubjectRole: "key" | "value";
        /** @description A subject with its latest version. */
        SubjectRow: {
            subject: string;
            /** @description The topic that the subject is named after, if it exists. */
            topic: string | null;
            role: components["schemas"]["SubjectRole"] | null;
            format: components["schemas"]["SchemaFormat"] | null;
            /** Format: int32 */
            version: number | null;
            /** Format: int32 */
            id: number | null;
            /** @description The reason why the format, version and ID are missing. */
            error: string | null;
        };
        /** @description The tables whose topics the user may describe. */
        TableList: {
            /**
             * Format: uint
             * @description The number of tables.
             */
            all: number;
            /** @description The first 1,000: those with problems, and then those with the highest lag. */
            tables: components["schemas"]["TableRow"][];
            /** @description Why the tables are unknown, if they are. */
            error: string | null;
        };
        /** @description A table, as the broker that writes it has reported it. */
        TableRow: {
            topic: string;
            /** @description `starting`, `running`, `failing`, `stopped` or `unknown`. */
            state: string;
            /**
             * Format: int64
             * @description The age of the last moment at which it had every committed record.
             */
            lag_ms: number | null;
            /** Format: uint64 */
            rows: number | null;
            /** Format: uint64 */
            dead_letters: number | null;
            /** @description Why it fails or is unknown, a recent gap, and the settings that do not apply. */
            problems: string[];
        };
        TelemetryClient: {
            /** @description The client instance id. */
            id: string;
            /** @description `client.id` */
            name: string;
            software: string;
            address: string;
            /**
             * Format: double
             * @description The time since the client's last push.
             */
            age_seconds: number;
            /** Format: uint */
            metrics: number;
        };
        /** @enum {string} */
        TopicData: "sizes" | "offsets" | "configs" | "producers" | "transactions" | "tier";
        /** @description Data that is missing from a response. */
        TopicGap: {
            data: components["schemas"]["TopicData"];
            reason: components["schemas"]["TopicGapReason"];
            /**
             * Format: int32
             * @description The broker that failed, unless the reason applies to all.
             */
            node: number | null;
            detail: string;
        };
        /** @enum {string} */
        TopicGapReason: "denied" | "unreachable" | "failed";
        /** @description One page of the topic list. */
        TopicList: {
            /**
             * Format: uint
             * @description The number of matching topics.
             */
            all: number;
            /**
             * Format: uint
             * @description The number of partitions of the matching topics.
             */
            partitions: number;
            /**
             * Format: uint
             * @description The number of matching topics with an offline, damaged or under-replicated partition.
             */
            unhealthy: number;
            topics: components["schemas"]["TopicRow"][];
            gaps: components["schemas"]["TopicGap"][];
            /** @description The brokers that the rates omit. */
            missing_rates: components["schemas"]["MissingNode"][];
        };
        /** @description A topic and one page of its partitions. */
        TopicPage: {
            name: string;
            id: string;
            is_internal: boolean;
            /** Format: uint */
            replication_factor: number;
            /**
             * Format: uint
             * @description The number of partitions.
             */
            all: number;
            partitions: components["schemas"]["TopicPartitionRow"][];
            summary: components["schemas"]["TopicRow"];
            gaps: components["schemas"]["TopicGap"][];
            /** @description The brokers that the rates omit. */
            missing_rates: components["schemas"]["MissingNode"][];
        };
        TopicPartitionRow: {
            /** Format: int32 */
            partition: number;
            /**
             * Format: int32
             * @description -1 if the partition is offline.
             */
            leader: number;
            /** Format: int32 */
            leader_epoch: number;
            /** @description The preferred leader comes first. */
            replicas: number[];
            in_sync: number[];
            offline: number[];
            /** @description Whether a broker has reported its replica as damaged. */
            is_damaged: boolean;
            /**
             * Format: int64
             * @description The log start offset.
             */
            first_offset: number | null;
            /**
             * Format: int64
             * @description The high watermark.
             */
            next_offset: number | null;
            /**
             * Format: int64
             * @description The difference between the two offsets.
             */
            records: number | null;
            /**
             * Format: int64
             * @description The size of the largest replica.
             */
            size_bytes: number | null;
            /** @description The size of each replica, in the order of `replicas`. */
            replica_bytes: (number | null)[];
            /** @description Null unless the topic is tiered and the leader reported the partition. */
            tier: components["schemas"]["TopicPartitionTier"] | null;
        };
        /** @description The local and remote data of a partition. Sizes and lag are defined as for the topic. */
        TopicPartitionTier: {
            /** Format: int64 */
            log_start_offset: number;
            /**
             * Format: int64
             * @description The first offset on the leader's disk. Earlier records are read from the store.
             */
            local_start_offset: number;
            /**
             * Format: int64
             * @description The offset after the last uploaded one.
             */
            uploaded_end_offset: number;
            /** Format: int64 */
            log_end_offset: number;
            /** Format: uint64 */
            local_bytes: number;
            /** Format: uint64 */
            remote_bytes: number;
            /** Format: uint64 */
            remote_segments: number;
            /** Format: uint64 */
            lag_segments: number;
            /** Format: uint64 */
            lag_bytes: number;
            /** Format: int64 */
            lag_ms: number;
            /** @description The partition's current failure, or else the reason why its leader cannot use the store. */
            error: string | null;
        };
        TopicProducer: {
            /** Format: int64 */
            producer_id: number;
            /** @description Null for a producer that is only idempotent, or whose transactional ID the caller may not describe. */
            transactional_id: string | null;
            /**
             * Format: int64
             * @description The timestamp of the last record in any partition; -1 if unknown.
             */
            last_timestamp: number;
            partitions: components["schemas"]["TopicProducerPartition"][];
        };
        TopicProducerPartition: {
            /** Format: int32 */
            partition: number;
            /** Format: int32 */
            producer_epoch: number;
            /** Format: int32 */
            last_sequence: number;
            /** Format: int64 */
            last_timestamp: number;
            /**
             * Format: int64
             * @description The first offset of the open transaction. `read_committed` consumers cannot read past it.
             */
            transaction_start_offset: number | null;
        };
        TopicProducers: {
            /**
             * Format: uint
             * @description The number of producers.
             */
            all: number;
            /** @description One page of producers, the most recent first. */
            producers: components["schemas"]["TopicProducer"][];
            /**
             * Format: uint
             * @description The number of open transactions.
             */
            all_transactions: number;
            /** @description The first 200 open transactions, by the time of their last write. */
            transactions: components["schemas"]["TopicTransaction"][];
            gaps: components["schemas"]["TopicGap"][];
        };
        /** @description A topic's traffic per second, averaged over up to a minute. Null if unknown. */
        TopicRate: {
            /** Format: double */
            records_in: number | null;
            /** Format: double */
            bytes_in: number | null;
            /** Format: double */
            bytes_out: number | null;
        };
        /** @description A topic's summary. */
        TopicRow: {
            name: string;
            is_internal: boolean;
            /** Format: uint */
            partitions: number;
            /** Format: uint */
            replication_factor: number;
            /**
             * Format: uint
             * @description The number of partitions without a leader.
             */
            offline: number;
            /**
             * Format: uint
             * @description The number of partitions whose ISR lacks a replica.
             */
            under_replicated: number;
            /**
             * Format: uint
             * @description The number of partitions that have a leader but reject writes with `acks=all`.
             */
            under_min_isr: number;
            /**
             * Format: uint
             * @description The number of partitions with a damaged replica. Brokers report them only to a user with DescribeConfigs on the cluster.
             */
            damaged: number;
            /**
             * Format: int64
             * @description End offsets minus start offsets, which includes compacted records and transaction markers. Null if a
             *     leader did not respond.
             */
            records: number | null;
            /**
             * Format: int64
             * @description The size of all replicas on disk. Null if no broker reported one.
             */
            size_bytes: number | null;
            /** @description Whether `size_bytes` lacks some replicas. */
            is_size_partial: boolean;
            cleanup_policy: string | null;
            /**
             * Format: int64
             * @description -1 is unlimited.
             */
            retention_ms: number | null;
            /**
             * Format: int64
             * @description The limit per partition; -1 is unlimited.
             */
            retention_bytes: number | null;
            /** Format: uint */
            min_in_sync: number | null;
            rate: components["schemas"]["TopicRate"] | null;
            /** @description `remote.storage.enable`. Null if the user may not read it. */
            is_tiered: boolean | null;
            /** @description Null unless the topic is tiered and a leader reported it. */
            tier: components["schemas"]["TopicTier"] | null;
            /** @description `ottla.import`, as `PHASE/OWNER/SOURCE_TOPIC_ID`, while a restore or a mirror makes the topic read-only. */
            import_state: string | null;
        };
        /** @description The totals of a tiered topic. */
        TopicTier: {
            /** @description The store's location, such as `s3://bucket/prefix/`. */
            store: string;
            /**
             * Format: uint64
             * @description The size of the leaders' local logs. A segment can be both local and remote.
             */
            local_bytes: number;
            /**
             * Format: uint64
             * @description The size of the remote segments, before compression.
             */
            remote_bytes: number;
            /** Format: uint64 */
            remote_segments: number;
            /**
             * Format: uint64
             * @description The number of rolled segments that are not uploaded yet.
             */
            lag_segments: number;
            /**
             * Format: uint64
             * @description Their size.
             */
            lag_bytes: number;
            /**
             * Format: int64
             * @description The time that the oldest of them has waited.
             */
            lag_ms: number;
            /**
             * Format: uint
             * @description The number of partitions that have an error.
             */
            failing: number;
            /** @description The error of the first of them. */
            error: string | null;
            /** @description Whether some partitions are not counted. */
            is_partial: boolean;
        };
        TopicTransaction: {
            /** Format: int64 */
            producer_id: number;
            /** @description Null, like the coordinator's other fields, if no coordinator reports the producer to the caller. */
            transactional_id: string | null;
            state: string | null;
            /** Format: int64 */
            start_ms: number | null;
            /** Format: int32 */
            timeout_ms: number | null;
            /** @description The partitions of this topic in which the transaction is open. */
            partitions: components["schemas"]["TopicProducerPartition"][];
        };
        /** @description The brokers' traffic, latency and disk usage. Each list has one value per time; null marks a gap. */
        TrafficHistory: {
            /** @description The start of each period of 10 seconds. */
            times_ms: number[];
            /** @description Bytes per second from producers, summed over the brokers. Replication is not included. */
            bytes_in: (number | null)[];
            /** @description Bytes per second to consumers. */
            bytes_out: (number | null)[];
            records_in: (number | null)[];
            /** @description The total time of Produce requests. Like the other latencies, it is that of the slowest broker. */
            produce_p50_ms: (number | null)[];
            produce_p99_ms: (number | null)[];
            /** @description The total time of consumers' Fetch requests, including their wait for new records. */
            fetch_p50_ms: (number | null)[];
            fetch_p99_ms: (number | null)[];
            disks: components["schemas"]["DiskHistory"][];
            /** @description The brokers that are missing from some of the sums, because they were down or have lost their history in a restart. */
            gaps: components["schemas"]["HistoryGap"][];
        };
        /** @description The outcome of the transaction that wrote a record. */
        TransactionOutcome: "committed" | "aborted" | "open" | "unstable";
        /** @description What could not be checked. A problem may be hidden there. */
        Unchecked: {
            /** @constant */
            kind: "quorum";
        } | {
            /** @constant */
            kind: "denied_nodes";
            nodes: number[];
        } | {
            /** @constant */
            kind: "silent_nodes";
            nodes: number[];
        } | {
            /** @constant */
            kind: "min_isr";
            /** Format: uint */
            topics: number;
        };
        UnhealthyPartition: {
            topic: string;
            /** Format: int32 */
            partition: number;
            trouble: string;
        };
        UnreadableBatch: {
            /** Format: int64 */
            last_offset: number;
            reason: string;
        };
    };
    responses: never;
    parameters: never;
    requestBodies: never;
    headers: never;
    pathItems: never;
}
export type $defs = Record<string, never>;
export type operations = Record<string, never>;
