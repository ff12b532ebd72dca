// Kafka's ACL vocabulary, and the ACLs of the producer and consumer roles.
import type { Schema } from '../../api';

export type Acl = Schema<'AclBinding'>;
export type Status = Schema<'SecurityStatus'>;
export type Operation = Acl['operation'];
export type ResourceType = Acl['resource_type'];
export type Resource = Pick<Acl, 'resource_type' | 'resource_name' | 'pattern_type'>;

export const OPERATIONS: Record<ResourceType, readonly [Operation, ...Operation[]]> = {
  TOPIC: ['READ', 'WRITE', 'CREATE', 'DELETE', 'ALTER', 'DESCRIBE', 'DESCRIBE_CONFIGS', 'ALTER_CONFIGS'],
  GROUP: ['READ', 'DELETE', 'DESCRIBE', 'DESCRIBE_CONFIGS', 'ALTER_CONFIGS'],
  CLUSTER: ['DESCRIBE', 'ALTER', 'CREATE', 'DESCRIBE_CONFIGS', 'ALTER_CONFIGS', 'CLUSTER_ACTION', 'IDEMPOTENT_WRITE'],
  TRANSACTIONAL_ID: ['WRITE', 'DESCRIBE', 'TWO_PHASE_COMMIT'],
  DELEGATION_TOKEN: ['DESCRIBE'],
  USER: ['CREATE_TOKENS', 'DESCRIBE_TOKENS'],
};

export const CLUSTER: Resource = { resource_type: 'CLUSTER', resource_name: 'kafka-cluster', pattern_type: 'LITERAL' };

/** The operations that `kafka-acls --producer` and `--consumer` allow. */
export const ROLES = {
  producer: [
    { type: 'TOPIC', operations: ['WRITE', 'DESCRIBE', 'CREATE'], optional: false },
    { type: 'TRANSACTIONAL_ID', operations: ['WRITE', 'DESCRIBE'], optional: true },
  ],
  consumer: [
    { type: 'TOPIC', operations: ['READ', 'DESCRIBE'], optional: false },
    { type: 'GROUP', operations: ['READ'], optional: false },
  ],
} as const;

/** A name without a type is a user's. */
export const toPrincipal = (text: string) => (text.includes(':') ? text.trim() : `User:${text.trim()}`);

export const aclKey = (acl: Acl) =>
  JSON.stringify([
    acl.principal,
    acl.host,
    acl.permission,
    acl.operation,
    acl.resource_type,
    acl.pattern_type,
    acl.resource_name,
  ]);

export const namedOptions = <T extends string>(values: readonly T[]) =>
  values.map((value) => ({ value, label: value }));
