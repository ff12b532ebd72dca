//! The names and the wording of the rules for JSON Schema. A rule without a name gets one where it is used.

use std::cmp::Ordering::{self, Greater, Less};

use crate::compatibility::Rule;
use crate::json::graph::{ARRAY, NUMBER, OBJECT, STRING, Types};

pub(super) const SCHEMA_NARROWED: Rule = Rule {
    name: "SCHEMA_NARROWED",
    problem: "{reader} does not accept all values of {writer}",
    for_reader: "accept every value that the old schema accepts",
    for_writer: "allow only values that the old schema accepts",
};
pub(super) const TYPE_CHANGED: Rule = Rule {
    name: "TYPE_CHANGED",
    problem: "{reader} accepts {0}, but {writer} allows {1}",
    for_reader: "accept {1} too, or add a property with another name",
    for_writer: "allow only what the old schema accepts, or add a property with another name",
};
pub(super) const TYPE_NARROWED: Rule = Rule { name: "TYPE_NARROWED", ..TYPE_CHANGED };
pub(super) const KEYWORD_ADDED: Rule = Rule {
    name: "",
    problem: "{reader} restricts the value with \"{0}\", and {writer} does not",
    for_reader: "remove \"{0}\"",
    for_writer: "keep \"{0}\"",
};
pub(super) const KEYWORD_CHANGED: Rule = Rule {
    name: "",
    problem: "\"{0}\" in {reader} may reject values that {writer} allows",
    for_reader: "keep \"{0}\" as it was",
    for_writer: "keep \"{0}\" as it was",
};
pub(super) const BOUND_TIGHTENED: Rule = Rule {
    name: "",
    problem: "\"{0}\" is {1} in {reader}, which rejects values that {writer} allows with {2}",
    for_reader: "keep {2}, or loosen it",
    for_writer: "keep {1}, or tighten it",
};
pub(super) const PATTERN_CHANGED: Rule = Rule {
    name: "PATTERN_CHANGED",
    problem: "the pattern is {0} in {reader} and {1} in {writer}",
    for_reader: "keep the pattern, or remove it",
    for_writer: "keep the pattern",
};
pub(super) const VALUES_MISSING: Rule = Rule {
    name: "",
    problem: "{reader} does not list these values of {writer}: {0}",
    for_reader: "keep these values",
    for_writer: "leave these values out",
};
pub(super) const REQUIRED_ADDED: Rule = Rule {
    name: "REQUIRED_ATTRIBUTE_ADDED",
    problem: "{reader} requires the property {0}, and data of {writer} may lack it",
    for_reader: "make the property optional, or give it a default",
    for_writer: "keep the property required",
};
pub(super) const PATTERN_PROPERTY_ADDED: Rule = Rule {
    name: "PATTERN_PROPERTY_ADDED",
    problem: "{reader} restricts the properties that match {0}, and {writer} allows other values for them",
    for_reader: "remove the pattern, or accept all that the old schema allows for additional properties",
    for_writer: "keep the pattern",
};
pub(super) const PATTERN_PROPERTY_REMOVED: Rule = Rule {
    name: "PATTERN_PROPERTY_REMOVED",
    problem: "{writer} allows properties that match {0}, and {reader} rejects them as additional properties",
    for_reader: "keep the pattern",
    for_writer: "remove the pattern",
};
pub(super) const DEPENDENCY: Rule = Rule {
    name: "",
    problem: "{reader} requires the property {1} whenever {0} is present, and {writer} does not",
    for_reader: "remove this dependency",
    for_writer: "keep this dependency",
};
pub(super) const DEPENDENCY_SCHEMA_ADDED: Rule = Rule {
    name: "DEPENDENCY_SCHEMA_ADDED",
    problem: "{reader} applies a further schema whenever the property {0} is present, and {writer} does not",
    for_reader: "remove this dependency",
    for_writer: "keep this dependency",
};
pub(super) const COMBINED_TYPE_CHANGED: Rule = Rule {
    name: "COMBINED_TYPE_CHANGED",
    problem: "{writer} has \"anyOf\", which allows a value that matches several branches, and {reader} has \"oneOf\"",
    for_reader: "keep \"anyOf\"",
    for_writer: "keep \"oneOf\"",
};
pub(super) const SUBSCHEMAS_CHANGED: Rule = Rule {
    name: "COMBINED_TYPE_SUBSCHEMAS_CHANGED",
    problem: "no branch of \"{0}\" in {reader} accepts all values of an alternative ({1}) of {writer}",
    for_reader: "keep each old alternative as a branch, and add new branches beside them",
    for_writer: "allow only values that a branch of the old schema accepts",
};
pub(super) const SUM_TYPE_NARROWED: Rule = Rule { name: "SUM_TYPE_NARROWED", ..SUBSCHEMAS_CHANGED };

/// The rules for the properties of an object, or for the positions of a tuple.
pub(super) struct Members {
    pub(super) added_to_open: Rule,
    pub(super) added_not_covered: Rule,
    pub(super) removed_from_closed: Rule,
    pub(super) removed_not_covered: Rule,
    pub(super) rest_removed: Rule,
    pub(super) rest_narrowed: Rule,
}

pub(super) const PROPERTIES: Members = Members {
    added_to_open: Rule {
        name: "PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL",
        problem: "{writer} allows additional properties with any value, so its data may have a property {0} \
            that {reader} rejects",
        for_reader: "set \"compatibilityPolicy\" to LENIENT in the subject's config, use the level FORWARD, \
            give the property the empty schema {}, or close the object with \"additionalProperties\": false \
            in a version that is registered with the level NONE",
        for_writer: "keep the property, set \"compatibilityPolicy\" to LENIENT in the subject's config, \
            or use the level BACKWARD",
    },
    added_not_covered: Rule {
        name: "PROPERTY_ADDED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL",
        problem: "{reader} rejects values of the property {0} that {writer} allows for additional properties",
        for_reader: "accept all that the old schema allows for it, or remove the property",
        for_writer: "keep the property",
    },
    removed_from_closed: Rule {
        name: "PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL",
        problem: "{writer} has the property {0}, and {reader} allows no additional properties",
        for_reader: "keep the property, or allow additional properties",
        for_writer: "remove the property, or use the level BACKWARD and upgrade the consumers first",
    },
    removed_not_covered: Rule {
        name: "PROPERTY_REMOVED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL",
        problem: "{writer} has the property {0}, whose values {reader} does not accept for additional properties",
        for_reader: "keep the property",
        for_writer: "remove the property, or allow only what the old schema accepts for it",
    },
    rest_removed: Rule {
        name: "ADDITIONAL_PROPERTIES_REMOVED",
        problem: "{writer} allows additional properties, and {reader} does not",
        for_reader: "remove \"{0}\": false",
        for_writer: "keep \"{0}\": false",
    },
    rest_narrowed: Rule {
        name: "ADDITIONAL_PROPERTIES_NARROWED",
        problem: "{writer} allows any value for additional properties, and {reader} does not",
        for_reader: "remove \"{0}\"",
        for_writer: "keep \"{0}\"",
    },
};

pub(super) const ITEMS: Members = Members {
    added_to_open: Rule {
        name: "ITEM_ADDED_TO_OPEN_CONTENT_MODEL",
        problem: "{writer} allows any value for the item {0}, and {reader} does not",
        for_reader: "remove the item, or give it the empty schema {}",
        for_writer: "keep the item",
    },
    added_not_covered: Rule {
        name: "ITEM_ADDED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL",
        problem: "{reader} rejects values of the item {0} that {writer} allows for additional items",
        for_reader: "accept all that the old schema allows for it, or remove the item",
        for_writer: "keep the item",
    },
    removed_from_closed: Rule {
        name: "ITEM_REMOVED_FROM_CLOSED_CONTENT_MODEL",
        problem: "{writer} has the item {0}, and {reader} allows no additional items",
        for_reader: "keep the item, or allow additional items",
        for_writer: "remove the item, or use the level BACKWARD and upgrade the consumers first",
    },
    removed_not_covered: Rule {
        name: "ITEM_REMOVED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL",
        problem: "{writer} has the item {0}, whose values {reader} does not accept for additional items",
        for_reader: "keep the item",
        for_writer: "remove the item, or allow only what the old schema accepts for it",
    },
    rest_removed: Rule {
        name: "ADDITIONAL_ITEMS_REMOVED",
        problem: "{writer} allows additional items, and {reader} does not",
        for_reader: "remove \"{0}\": false",
        for_writer: "keep \"{0}\": false",
    },
    rest_narrowed: Rule {
        name: "ADDITIONAL_ITEMS_NARROWED",
        problem: "{writer} allows any value for additional items, and {reader} does not",
        for_reader: "remove \"{0}\"",
        for_writer: "keep \"{0}\"",
    },
};

/// A keyword that limits a number or a size.
pub(super) struct Bound {
    pub(super) keyword: &'static str,
    /// The exclusive form of an inclusive bound, and the reverse.
    pub(super) sibling: &'static str,
    pub(super) types: Types,
    /// How a tighter limit compares with a looser one.
    pub(super) tighter: Ordering,
    pub(super) added: &'static str,
    pub(super) tightened: &'static str,
}

const fn bound(
    keywords: [&'static str; 2],
    types: Types,
    tighter: Ordering,
    rules: [&'static str; 2],
) -> Bound {
    Bound { keyword: keywords[0], sibling: keywords[1], types, tighter, added: rules[0], tightened: rules[1] }
}

pub(super) const BOUNDS: [Bound; 10] = [
    bound(["minimum", "exclusiveMinimum"], NUMBER, Greater, ["MINIMUM_ADDED", "MINIMUM_INCREASED"]),
    bound(["maximum", "exclusiveMaximum"], NUMBER, Less, ["MAXIMUM_ADDED", "MAXIMUM_DECREASED"]),
    bound(
        ["exclusiveMinimum", "minimum"],
        NUMBER,
        Greater,
        ["EXCLUSIVE_MINIMUM_ADDED", "EXCLUSIVE_MINIMUM_INCREASED"],
    ),
    bound(
        ["exclusiveMaximum", "maximum"],
        NUMBER,
        Less,
        ["EXCLUSIVE_MAXIMUM_ADDED", "EXCLUSIVE_MAXIMUM_DECREASED"],
    ),
    bound(["minLength", ""], STRING, Greater, ["MIN_LENGTH_ADDED", "MIN_LENGTH_INCREASED"]),
    bound(["maxLength", ""], STRING, Less, ["MAX_LENGTH_ADDED", "MAX_LENGTH_DECREASED"]),
    bound(["minItems", ""], ARRAY, Greater, ["MIN_ITEMS_ADDED", "MIN_ITEMS_INCREASED"]),
    bound(["maxItems", ""], ARRAY, Less, ["MAX_ITEMS_ADDED", "MAX_ITEMS_DECREASED"]),
    bound(["minProperties", ""], OBJECT, Greater, ["MIN_PROPERTIES_ADDED", "MIN_PROPERTIES_INCREASED"]),
    bound(["maxProperties", ""], OBJECT, Less, ["MAX_PROPERTIES_ADDED", "MAX_PROPERTIES_DECREASED"]),
];
