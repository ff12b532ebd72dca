//! Parses untrusted `.proto` text in one pass.
//!
//! It checks the grammar alone, because other registries store files that `protoc` rejects: with unknown options,
//! without labels in proto2, or with names and numbers in one `reserved` statement.

use super::ast::{
    DEFAULT, Declarations, Elements, Enum, EnumValue, Extend, Extensions, Field, File, ImportKind, JSON_NAME,
    Label, MAX_FIELD_NUMBER, Message, Method, NO_EDITIONS, Oneof, Range, Reserved, SCALARS, Service, Setting,
    Syntax, Type, Value, is_map_key, nested,
};
use super::scan::{Scanner, check_length};

/// The ranges of an `extensions` statement with options. A descriptor has a copy of the options for each range.
const MAX_RANGES_WITH_OPTIONS: usize = 8;

pub(super) fn file(text: &str, elements: &mut Elements) -> Result<File, String> {
    let mut parser = Parser { at: Scanner::new(text), elements };
    parser.file().map_err(|why| {
        let read = &text[..text.len() - parser.at.rest.len()];
        format!("line {}: {why}", 1 + read.bytes().filter(|byte| *byte == b'\n').count())
    })
}

/// Parses the value of an option, which must be all of `text`.
pub(super) fn value(text: &str, elements: &mut Elements) -> Result<Value, String> {
    let mut parser = Parser { at: Scanner::new(text), elements };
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
                return Err(NO_EDITIONS.to_owned());
            } else if file.syntax == Syntax::Unstated && self.at.keyword("syntax") {
                self.at.expect('=')?;
                file.syntax = Syntax::named(&self.at.bytes()?)?;
                self.at.expect(';')?;
            } else if file.package.is_empty() && self.at.keyword("package") {
                file.package = self.at.dotted_name()?;
                self.at.expect(';')?;
            } else if self.at.keyword("import") {
                let kinds = [("public", ImportKind::Public), ("weak", ImportKind::Weak)];
                file.imports
                    .push((self.one_of(&kinds).unwrap_or(ImportKind::Plain), self.at.short_string()?));
                self.at.expect(';')?;
            } else if self.at.keyword("service") {
                file.services.push(self.service()?);
            } else if !self.option(&mut file.options)? && !self.declaration(&mut file.declared, 0)? {
                return Err(self.at.expected("a message, enum, service, extend, import or option"));
            }
        }
        Ok(file)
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
            let mut extend = Extend { extendee: self.at.type_name()?, fields: Vec::new() };
            self.at.expect('{')?;
            while self.has_statement()? {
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
                message.fields.push(self.field(label, label == Label::None, depth)?);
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
        let mut ty = self.simple_type()?;
        let is_named = |ty: &Type, keyword| matches!(ty, Type::Named(name) if name == keyword);
        if is_named(&ty, "map") && self.at.eat('<') {
            if !may_be_map {
                return Err("a map cannot have a label, or be in a oneof or an extend block".to_owned());
            }
            let key = match self.simple_type()? {
                Type::Scalar(key) if is_map_key(key) => key,
                _ => return Err("the key of a map must be an integer, a bool or a string".to_owned()),
            };
            self.at.expect(',')?;
            ty = Type::Map(key, Box::new(self.simple_type()?));
            self.at.expect('>')?;
        }
        let mut name = self.at.name()?;
        self.at.expect('=')?;
        let number = self.at.number(0, i32::MAX)?;
        let options = self.bracketed_options()?;
        for special in [DEFAULT, JSON_NAME] {
            let mut values = options.iter().filter(|option| option.is(special)).map(|option| &option.value);
            if matches!(values.next(), Some(Value::List(_) | Value::Message(_))) || values.next().is_some() {
                return Err(format!("the option {special} of the field {name} must have one simple value"));
            }
        }
        if is_named(&ty, "group") && self.at.is_at('{') {
            ty = Type::Group(Box::new(self.message(name.clone(), depth)?));
            name.make_ascii_lowercase();
        } else {
            self.at.expect(';')?;
        }
        Ok(Field { label, ty, name, number, options })
    }

    fn simple_type(&mut self) -> Result<Type, String> {
        let name = self.at.type_name()?;
        let scalar = SCALARS.iter().find(|(keyword, _)| *keyword == name);
        Ok(scalar.map_or(Type::Named(name), |(_, scalar)| Type::Scalar(*scalar)))
    }

    fn range(&mut self, is_enum: bool) -> Result<Range, String> {
        // A descriptor has the number after a message's range, so that must fit too.
        let (min, max, limit) =
            if is_enum { (i32::MIN, i32::MAX, i32::MAX) } else { (0, MAX_FIELD_NUMBER, i32::MAX - 1) };
        let first = self.at.number(min, limit)?;
        if !self.at.keyword("to") {
            return Ok((first, first));
        }
        Ok((first, if self.at.keyword("max") { max.max(first) } else { self.at.number(first, limit)? }))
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
        let options = self.bracketed_options()?;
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
                let number = self.at.number(i32::MIN, i32::MAX)?;
                one.values.push(EnumValue { name, number, options: self.bracketed_options()? });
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
            } else if !self.option(&mut service.options)? {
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
            *side = (self.at.keyword("stream"), self.at.type_name()?);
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
        into.push(self.setting()?);
        self.at.expect(';').map(|()| true)
    }

    fn bracketed_options(&mut self) -> Result<Vec<Setting>, String> {
        let mut options = Vec::new();
        if self.at.eat('[') {
            while !self.at.eat(']') {
                options.push(self.setting()?);
                if !self.at.is_at(']') {
                    self.at.expect(',')?;
                }
            }
        }
        Ok(options)
    }

    fn setting(&mut self) -> Result<Setting, String> {
        let mut name = Vec::new();
        while name.is_empty() || self.at.eat('.') {
            nested(name.len())?;
            self.elements.count()?;
            if self.at.eat('(') {
                name.push(format!("({})", self.at.type_name()?));
                self.at.expect(')')?;
            } else {
                name.push(self.at.name()?);
            }
        }
        self.at.expect('=')?;
        Ok(Setting { name, value: self.value_or_list(0)? })
    }

    fn value_or_list(&mut self, depth: usize) -> Result<Value, String> {
        if !self.at.eat('[') {
            return self.value(depth);
        }
        let mut items = Vec::new();
        while !self.at.eat(']') {
            items.push(self.value(depth)?);
            self.at.eat(',');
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
            self.elements.count()?;
            let key = self.key()?;
            self.at.eat(':');
            entries.push((key, self.value_or_list(depth)?));
            if !self.at.eat(',') {
                self.at.eat(';');
            }
        }
        Ok(Value::Message(entries))
    }

    /// Reads the name of a field, of an `[extension]`, or of the `[host/type]` in an `Any`.
    fn key(&mut self) -> Result<String, String> {
        if !self.at.eat('[') {
            return self.at.name();
        }
        let mut key = self.at.type_name()?;
        while self.at.eat('/') {
            key = format!("{key}/{}", self.at.dotted_name()?);
            check_length(&key)?;
        }
        self.at.expect(']')?;
        Ok(format!("[{key}]"))
    }
}
