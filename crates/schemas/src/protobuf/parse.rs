//! Parses untrusted `.proto` text in one pass.
//!
//! It checks the grammar alone, because other registries store files that `protoc` rejects: with unknown options,
//! without labels in proto2, or with names and numbers in one `reserved` statement. Where the grammar of
//! Confluent's registry is wider than that of `protoc`, it follows the registry and records a flaw.

use prost_types::field_descriptor_proto::Type as Scalar;

use super::ast::{
    DEFAULT, Declarations, Elements, Enum, EnumValue, Extend, Extensions, Field, File, ImportKind, JSON_NAME,
    Label, MAX_FIELD_NUMBER, Message, Method, Oneof, Range, Reserved, SCALARS, Service, Setting, Syntax,
    Type, Value, is_map_key, nested, setting,
};
use super::scan::{Dialect, Scanner, check_length};

/// The ranges of an `extensions` statement with options. A descriptor has a copy of the options for each range.
const MAX_RANGES_WITH_OPTIONS: usize = 8;

pub(super) fn file(text: &str, elements: &mut Elements) -> Result<File, String> {
    file_in(Dialect::Protoc, text, elements)
}

pub(super) fn file_in(dialect: Dialect, text: &str, elements: &mut Elements) -> Result<File, String> {
    let mut parser = Parser { at: Scanner::new(text, dialect), elements };
    parser.file().map_err(|why| {
        let read = &text[..text.len() - parser.at.rest.len()];
        format!("line {}: {why}", 1 + read.bytes().filter(|byte| *byte == b'\n').count())
    })
}

/// Parses the value of an option, which must be all of `text`.
pub(super) fn value(text: &str, elements: &mut Elements) -> Result<Value, String> {
    let mut parser = Parser { at: Scanner::new(text, Dialect::Protoc), elements };
    let value = parser.value(0)?;
    if parser.at.rest.is_empty() { Ok(value) } else { Err(parser.at.expected("the end of the value")) }
}

struct Parser<'a> {
    at: Scanner<'a>,
    elements: &'a mut Elements,
}

impl Parser<'_> {
    fn file(&mut self) -> Result<File, String> {
        let mut file = File::default();
        while !self.at.rest.is_empty() {
            if self.at.eat(';') {
                continue;
            }
            self.elements.count()?;
            if self.at.keyword("edition") {
                return Err("Protobuf editions are not supported; use the syntax proto2 or proto3".to_owned());
            } else if file.syntax == Syntax::Unstated && self.at.keyword("syntax") {
                self.at.expect('=')?;
                file.syntax = Syntax::named(&self.at.bytes()?)?;
                self.at.expect(';')?;
            } else if self.at.keyword("package") {
                self.at.tolerate(!file.package.is_empty(), "it has two packages");
                file.package = self.at.dotted_name()?;
                self.at.expect(';')?;
            } else if self.at.keyword("import") {
                let kinds = [("public", ImportKind::Public), ("weak", ImportKind::Weak)];
                let kind = self.one_of(&kinds).unwrap_or(ImportKind::Plain);
                let has_quotes = self.at.is_at_string();
                self.at.tolerate(!has_quotes, "an import has no quotes");
                file.imports.push((kind, if has_quotes { self.at.short_string()? } else { self.at.name()? }));
                self.at.expect(';')?;
            } else if self.at.keyword("service") {
                file.services.push(self.service()?);
            } else if !self.option(&mut file.options)?
                && !self.declaration(&mut file.declared, 0)?
                && !self.misplaced_reserved()?
            {
                return Err(self.at.expected("a message, enum, service, extend, import or option"));
            }
        }
        Ok(File { flaw: self.at.flaw, ..file })
    }

    /// Skips a `reserved` statement if one is next, in a place where it has no meaning.
    fn misplaced_reserved(&mut self) -> Result<bool, String> {
        if !self.at.keyword("reserved") {
            return Ok(false);
        }
        self.at.tolerate(true, "a reserved statement is outside a message or enum");
        self.reserved(&mut Vec::new(), false).map(|()| true)
    }

    fn one_of<T: Copy>(&mut self, keywords: &[(&str, T)]) -> Option<T> {
        keywords.iter().find(|(keyword, _)| self.at.keyword(keyword)).map(|(_, meaning)| *meaning)
    }

    /// Skips empty statements. Returns whether the block has another statement, or else consumes its end.
    fn has_statement(&mut self) -> Result<bool, String> {
        while self.at.eat(';') {}
        if self.at.rest.is_empty() {
            return Err(self.at.expected("'}'"));
        }
        if self.at.eat('}') { Ok(false) } else { self.elements.count().map(|()| true) }
    }

    /// Reads a message, enum or `extend` block if one is next.
    fn declaration(&mut self, into: &mut Declarations, depth: usize) -> Result<bool, String> {
        if self.at.keyword("message") {
            let name = self.at.name()?;
            into.messages.push(self.message(name, depth)?);
        } else if self.at.keyword("enum") {
            into.enums.push(self.enumeration()?);
        } else if self.at.keyword("extend") {
            let mut extend = Extend { extendee: self.at.dotted_name()?, fields: Vec::new() };
            self.at.expect('{')?;
            while self.has_statement()? {
                if self.option(&mut Vec::new())? {
                    self.at.tolerate(true, "an extend block has an option");
                    continue;
                }
                let label = self.label();
                extend.fields.push(self.field(label, false, depth)?);
            }
            into.extends.push(extend);
        } else {
            return Ok(false);
        }
        Ok(true)
    }

    fn message(&mut self, name: String, depth: usize) -> Result<Message, String> {
        let depth = nested(depth)?;
        let mut message = Message { name, ..Message::default() };
        self.at.expect('{')?;
        while self.has_statement()? {
            if self.at.keyword("reserved") {
                self.reserved(&mut message.reserved, false)?;
            } else if self.at.keyword("extensions") {
                message.extensions.push(self.extensions()?);
            } else if self.at.keyword("oneof") {
                let mut oneof = Oneof { name: self.at.name()?, ..Oneof::default() };
                self.at.expect('{')?;
                while self.has_statement()? {
                    if !self.option(&mut oneof.options)? {
                        oneof.fields.push(self.field(Label::None, false, depth)?);
                    }
                }
                message.oneofs.push(oneof);
            } else if !self.option(&mut message.options)?
                && !self.declaration(&mut message.declared, depth)?
            {
                let label = self.label();
                message.fields.push(self.field(label, true, depth)?);
            }
        }
        Ok(message)
    }

    fn label(&mut self) -> Label {
        let labels =
            [("optional", Label::Optional), ("required", Label::Required), ("repeated", Label::Repeated)];
        self.one_of(&labels).unwrap_or(Label::None)
    }

    fn field(&mut self, label: Label, may_be_map: bool, depth: usize) -> Result<Field, String> {
        let mut ty = self.field_type(depth)?;
        if matches!(ty, Type::Map(..)) {
            if label != Label::None {
                return Err("a map cannot have a label".to_owned());
            }
            self.at.tolerate(!may_be_map, "a map is in a oneof or an extend block");
        }
        let mut name = self.at.name()?;
        self.at.expect('=')?;
        let number = self.at.number()?;
        let mut options = self.bracketed_options(matches!(ty, Type::Scalar(Scalar::Bytes)))?;
        for special in [DEFAULT, JSON_NAME] {
            if matches!(setting(&options, special), Some(Value::List(_) | Value::Message(_))) {
                return Err(format!("the option {special} of the field {name} must have a simple value"));
            }
            // The last one counts.
            let mut left = options.iter().filter(|option| option.is(special)).count();
            self.at.tolerate(left > 1, "a field has two defaults or two JSON names");
            options.retain(|option| {
                left -= usize::from(option.is(special));
                left == 0 || !option.is(special)
            });
        }
        if matches!(&ty, Type::Named(keyword) if keyword == "group") && self.at.is_at('{') {
            ty = Type::Group(Box::new(self.message(name.clone(), depth)?));
            name.make_ascii_lowercase();
        } else {
            self.at.expect(';')?;
        }
        Ok(Field { label, ty, name, number, options })
    }

    fn field_type(&mut self, depth: usize) -> Result<Type, String> {
        let name = self.at.dotted_name()?;
        if name != "map" || !self.at.eat('<') {
            return Ok(scalar(&name).map_or(Type::Named(name), Type::Scalar));
        }
        let key = scalar(&self.at.dotted_name()?).filter(|key| is_map_key(*key));
        let key = key.ok_or("the key of a map must be an integer, a bool or a string")?;
        self.at.expect(',')?;
        // The deepest message may have a map too.
        let value = self.field_type(nested(depth.saturating_sub(1))? + 1)?;
        self.at.tolerate(matches!(value, Type::Map(..)), "the value of a map is a map");
        self.at.expect('>')?;
        Ok(Type::Map(key, Box::new(value)))
    }

    fn range(&mut self, is_enum: bool) -> Result<Range, String> {
        let first = self.at.number()?;
        let last = match self.at.keyword("to") {
            false => first,
            true if self.at.keyword("max") => first.max(if is_enum { i32::MAX } else { MAX_FIELD_NUMBER }),
            true => self.at.number()?,
        };
        // A descriptor has the number after a message's range, so that must fit too.
        let fits = is_enum || (first >= 0 && last < i32::MAX);
        self.at.tolerate(!fits || last < first, "a range is reversed, or has numbers that no field can have");
        Ok((first, last))
    }

    fn reserved(&mut self, into: &mut Vec<Reserved>, is_enum: bool) -> Result<(), String> {
        let (mut numbers, mut names) = (Vec::new(), Vec::new());
        loop {
            self.elements.count()?;
            match self.at.is_at_string() {
                true => names.push(self.at.short_string()?),
                false => numbers.push(self.range(is_enum)?),
            }
            if !self.at.eat(',') {
                break;
            }
        }
        into.extend((!numbers.is_empty()).then_some(Reserved::Numbers(numbers)));
        into.extend((!names.is_empty()).then_some(Reserved::Names(names)));
        self.at.expect(';')
    }

    fn extensions(&mut self) -> Result<Extensions, String> {
        let mut ranges = vec![self.range(false)?];
        while self.at.eat(',') {
            self.elements.count()?;
            ranges.push(self.range(false)?);
        }
        let options = self.bracketed_options(false)?;
        if !options.is_empty() && ranges.len() > MAX_RANGES_WITH_OPTIONS {
            return Err(format!("more than {MAX_RANGES_WITH_OPTIONS} extension ranges share options"));
        }
        self.at.expect(';')?;
        Ok(Extensions { ranges, options })
    }

    fn enumeration(&mut self) -> Result<Enum, String> {
        let mut one = Enum { name: self.at.name()?, ..Enum::default() };
        self.at.expect('{')?;
        while self.has_statement()? {
            // A value may be named like a keyword.
            let mut ahead = self.at;
            let is_value = ahead.name().is_ok() && ahead.is_at('=');
            if !is_value && self.at.keyword("reserved") {
                self.reserved(&mut one.reserved, true)?;
            } else if is_value || !self.option(&mut one.options)? {
                let name = self.at.name()?;
                self.at.expect('=')?;
                let number = self.at.number()?;
                one.values.push(EnumValue { name, number, options: self.bracketed_options(false)? });
                self.at.expect(';')?;
            }
        }
        Ok(one)
    }

    fn service(&mut self) -> Result<Service, String> {
        let mut service = Service { name: self.at.name()?, ..Service::default() };
        self.at.expect('{')?;
        while self.has_statement()? {
            if self.at.keyword("rpc") {
                service.methods.push(self.method()?);
            } else if !self.option(&mut service.options)? && !self.misplaced_reserved()? {
                return Err(self.at.expected("an rpc or option"));
            }
        }
        Ok(service)
    }

    fn method(&mut self) -> Result<Method, String> {
        let mut method = Method { name: self.at.name()?, ..Method::default() };
        for (index, side) in method.sides.iter_mut().enumerate() {
            if index == 1 && !self.at.keyword("returns") {
                return Err(self.at.expected("'returns'"));
            }
            self.at.expect('(')?;
            *side = (self.at.keyword("stream"), self.at.dotted_name()?);
            self.at.expect(')')?;
        }
        if !self.at.eat(';') {
            self.at.expect('{')?;
            while self.has_statement()? {
                if !self.option(&mut method.options)? {
                    return Err(self.at.expected("an option"));
                }
            }
        }
        Ok(method)
    }

    /// Reads an `option` statement if one is next.
    fn option(&mut self, into: &mut Vec<Setting>) -> Result<bool, String> {
        if !self.at.keyword("option") {
            return Ok(false);
        }
        into.push(self.setting(false)?);
        self.at.expect(';').map(|()| true)
    }

    fn bracketed_options(&mut self, is_bytes_field: bool) -> Result<Vec<Setting>, String> {
        let mut options = Vec::new();
        if self.at.eat('[') {
            while !self.at.eat(']') {
                options.push(self.setting(is_bytes_field)?);
                if !self.at.is_at(']') {
                    self.at.expect(',')?;
                }
            }
        }
        Ok(options)
    }

    fn setting(&mut self, is_bytes_field: bool) -> Result<Setting, String> {
        let mut name = Vec::new();
        while name.is_empty() || self.at.eat('.') {
            nested(name.len())?;
            self.elements.count()?;
            if self.at.eat('(') {
                name.push(format!("({})", self.at.dotted_name()?));
                self.at.expect(')')?;
            } else {
                name.push(self.at.name_part()?);
            }
        }
        self.at.expect('=')?;
        if is_bytes_field
            && name == [DEFAULT]
            && let Some(bytes) = self.at.unquoted_bytes()
        {
            return Ok(Setting { name, value: Value::Text(bytes) });
        }
        Ok(Setting { name, value: self.value_or_list(0)? })
    }

    /// Protobuf has no lists of lists, so the items of an inner list join the outer one.
    fn value_or_list(&mut self, depth: usize) -> Result<Value, String> {
        if !self.at.eat('[') {
            return self.value(depth);
        }
        let (mut items, mut open) = (Vec::new(), 1usize);
        while open > 0 {
            if self.at.eat('[') {
                self.at.tolerate(true, "a list contains a list");
                open += 1;
                continue;
            }
            match self.at.eat(']') {
                true => open -= 1,
                false => items.push(self.value(depth)?),
            }
            if open > 0 {
                self.at.eat(',');
            }
        }
        Ok(Value::List(items))
    }

    fn value(&mut self, depth: usize) -> Result<Value, String> {
        self.elements.count()?;
        if self.at.is_at_string() {
            return self.at.bytes().map(Value::Text);
        }
        let Some((_, end)) = [('{', '}'), ('<', '>')].into_iter().find(|(start, _)| self.at.eat(*start))
        else {
            return self.at.word().map(Value::Word);
        };
        let depth = nested(depth)?;
        let mut entries = Vec::new();
        while !self.at.eat(end) {
            self.entry(&mut entries, depth)?;
            if !self.at.eat(',') {
                self.at.eat(';');
            }
        }
        Ok(Value::Message(entries))
    }

    /// Reads a key and its value. `a.b: 1, a.c: 2` stands for `a: { b: 1, c: 2 }`.
    fn entry(&mut self, into: &mut Vec<(String, Value)>, depth: usize) -> Result<(), String> {
        self.elements.count()?;
        let key = self.key()?;
        // Without a colon, a dot may also start a number.
        let is_path = self.at.rest.strip_prefix('.').is_some_and(|it| !it.starts_with(char::is_numeric));
        if !is_path {
            self.at.eat(':');
            into.push((key, self.value_or_list(depth)?));
            return Ok(());
        }
        self.at.expect('.')?;
        self.at.tolerate(true, "a key in an option's value has a dot");
        let mut inner = match into.pop_if(|(last, value)| *last == key && matches!(value, Value::Message(_)))
        {
            Some((_, Value::Message(entries))) => entries,
            _ => Vec::new(),
        };
        self.entry(&mut inner, nested(depth)?)?;
        into.push((key, Value::Message(inner)));
        Ok(())
    }

    /// Reads the name of a field, of an `[extension]`, or of the `[host/type]` in an `Any`.
    fn key(&mut self) -> Result<String, String> {
        let Some((_, end)) = [('[', ']'), ('(', ')')].into_iter().find(|(start, _)| self.at.eat(*start))
        else {
            return self.at.name_part();
        };
        self.at.tolerate(end == ')', "a key in an option's value has parentheses");
        let mut key = self.at.dotted_name()?;
        while self.at.eat('/') {
            key = format!("{key}/{}", self.at.dotted_name()?);
            check_length(&key)?;
        }
        self.at.expect(end)?;
        Ok(format!("[{key}]"))
    }
}

fn scalar(name: &str) -> Option<Scalar> {
    SCALARS.iter().find(|(keyword, _)| *keyword == name).map(|(_, scalar)| *scalar)
}
