//! The enumerated elements of an ACL, with their codes and both spellings of their names.
//!
//! Kafka's `UNKNOWN`, `ANY` and `MATCH` are not among them: no stored ACL has these.

/// Defines an enum whose variants have a wire code and the name of a Java constant.
macro_rules! acl_element {
    ($(#[$doc:meta])* $element:ident {
        $($(#[$variant_doc:meta])* $variant:ident = $code:literal $constant:literal,)*
    }) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        #[repr(i8)]
        pub enum $element {
            $($(#[$variant_doc])* $variant = $code,)*
        }

        impl $element {
            /// All values, in the order of their codes.
            pub const VALUES: &'static [Self] = &[$(Self::$variant),*];

            /// The value of a wire code.
            pub fn from_wire(code: i8) -> Option<Self> {
                Self::VALUES.iter().copied().find(|value| *value as i8 == code)
            }

            /// The value of a name in either spelling, in any case.
            pub fn from_name(name: &str) -> Option<Self> {
                Self::VALUES.iter().copied().find(|value| {
                    name.eq_ignore_ascii_case(value.name())
                        || name.eq_ignore_ascii_case(value.constant_name())
                })
            }

            /// The name in Pascal case, such as `DescribeConfigs`.
            pub const fn name(self) -> &'static str {
                match self {
                    $(Self::$variant => stringify!($variant),)*
                }
            }

            /// The name of Kafka's constant, such as `DESCRIBE_CONFIGS`.
            pub const fn constant_name(self) -> &'static str {
                match self {
                    $(Self::$variant => $constant,)*
                }
            }
        }
    };
}

acl_element! {
    /// The type of a resource that ACLs protect.
    ResourceType {
        /// A topic, by name.
        Topic = 2 "TOPIC",
        /// A consumer group, by id.
        Group = 3 "GROUP",
        /// The cluster, whose name is [`super::CLUSTER_NAME`].
        Cluster = 4 "CLUSTER",
        /// The id of a transactional producer.
        TransactionalId = 5 "TRANSACTIONAL_ID",
        /// A delegation token, by id.
        DelegationToken = 6 "DELEGATION_TOKEN",
        /// The owner of delegation tokens, by principal.
        User = 7 "USER",
    }
}

acl_element! {
    /// How the name of a pattern is compared with the name of a resource.
    PatternType {
        /// The names are equal, or that of the pattern is [`super::WILDCARD`].
        Literal = 3 "LITERAL",
        /// The resource's name begins with that of the pattern.
        Prefixed = 4 "PREFIXED",
    }
}

acl_element! {
    /// What a client does with a resource.
    AclOperation {
        /// In an ACL: every operation.
        All = 2 "ALL",
        /// Fetch records, or be a member of a group.
        Read = 3 "READ",
        /// Produce records, or use a transactional id.
        Write = 4 "WRITE",
        /// Create topics.
        Create = 5 "CREATE",
        /// Delete topics, records, groups or offsets.
        Delete = 6 "DELETE",
        /// Add partitions, or change the cluster.
        Alter = 7 "ALTER",
        /// See that a resource exists, and its state.
        Describe = 8 "DESCRIBE",
        /// Send the requests of brokers.
        ClusterAction = 9 "CLUSTER_ACTION",
        /// Read settings and quotas.
        DescribeConfigs = 10 "DESCRIBE_CONFIGS",
        /// Change settings and quotas.
        AlterConfigs = 11 "ALTER_CONFIGS",
        /// Get a producer id without a transactional id.
        IdempotentWrite = 12 "IDEMPOTENT_WRITE",
        /// Create delegation tokens for a user.
        CreateTokens = 13 "CREATE_TOKENS",
        /// Describe the delegation tokens of a user.
        DescribeTokens = 14 "DESCRIBE_TOKENS",
    }
}

acl_element! {
    /// Whether an ACL grants or denies an operation.
    AclPermissionType {
        /// Takes precedence over every `Allow`.
        Deny = 2 "DENY",
        /// Also grants the operations that its own implies.
        Allow = 3 "ALLOW",
    }
}

impl ResourceType {
    /// The operations that requests perform on resources of this type.
    pub const fn operations(self) -> &'static [AclOperation] {
        use AclOperation::*;
        match self {
            Self::Topic => &[
                Read,
                Write,
                Create,
                Delete,
                Alter,
                Describe,
                DescribeConfigs,
                AlterConfigs,
            ],
            Self::Group => &[Read, Delete, Describe, DescribeConfigs, AlterConfigs],
            Self::Cluster => &[
                Create,
                Alter,
                Describe,
                ClusterAction,
                DescribeConfigs,
                AlterConfigs,
                IdempotentWrite,
            ],
            Self::TransactionalId => &[Write, Describe],
            Self::DelegationToken => &[Describe],
            Self::User => &[CreateTokens, DescribeTokens],
        }
    }
}
