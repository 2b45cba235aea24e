//! Fails when a stored format changes: the tables, or a type that is stored as JSON.
//!
//! The types describe themselves: [`Probe`] follows a path into a type's `Deserialize`, and notes
//! what is asked for there.

use std::cell::Cell;
use std::fmt::Write as _;
use std::iter::{once, repeat_n};

use expect_test::expect_file;
use proto::hex::to_hex;
use proto::token::fingerprint;
use serde::de::value::{Error, MapDeserializer, SeqDeserializer};
use serde::de::{self, DeserializeOwned, DeserializeSeed, Error as _, IntoDeserializer, Visitor};

use super::*;

type Names = &'static [&'static str];

/// The shape that a type asks its deserializer for.
#[derive(Clone, Copy)]
enum Shape {
    Plain(&'static str),
    /// An option, list, map or tuple, and the number of types in it.
    Container(&'static str, usize),
    /// A struct with its fields, or an enum with its variants. The name of a variant's struct is empty.
    Named(&'static str, Names),
}

#[derive(Clone, Copy)]
struct Probe<'a> {
    /// The parts to descend into. With `None`, it makes up a value, to get past a map's key or the
    /// start of a tuple.
    path: Option<&'a [usize]>,
    found: &'a Cell<Option<Shape>>,
}

impl Probe<'_> {
    /// Returns the part to descend into, and its probe. At the end of the path, notes the shape.
    fn enter(self, shape: Shape) -> Result<(usize, Self), Error> {
        match self.path {
            None => Ok((0, self)),
            Some([part, rest @ ..]) => Ok((
                *part,
                Self {
                    path: Some(rest),
                    ..self
                },
            )),
            Some([]) => {
                self.found.set(Some(shape));
                Err(Error::custom("found"))
            }
        }
    }

    fn filler(self) -> Self {
        Self { path: None, ..self }
    }
}

macro_rules! plain {
    ($($method:ident $name:literal $visit:ident($($value:expr)?);)*) => {$(
        fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
            self.enter(Shape::Plain($name))?;
            visitor.$visit($($value)?)
        }
    )*};
}

impl<'de> de::Deserializer<'de> for Probe<'_> {
    type Error = Error;

    plain! {
        deserialize_any "any" visit_str("a");
        deserialize_str "text" visit_str("a");
        deserialize_string "text" visit_str("a");
        deserialize_bool "bool" visit_bool(true);
        deserialize_u8 "u8" visit_u8(1);
        deserialize_u16 "u16" visit_u8(1);
        deserialize_u32 "u32" visit_u8(1);
        deserialize_u64 "u64" visit_u8(1);
        deserialize_i32 "i32" visit_u8(1);
        deserialize_i64 "i64" visit_u8(1);
        deserialize_f32 "f32" visit_u8(1);
        deserialize_f64 "f64" visit_u8(1);
        deserialize_unit "-" visit_unit();
    }
    serde::forward_to_deserialize_any!(i8 i16 char bytes byte_buf unit_struct identifier ignored_any);

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        _: &str,
        visitor: V,
    ) -> Result<V::Value, Error> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_some(self.enter(Shape::Container("option", 1))?.1)
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        let (_, item) = self.enter(Shape::Container("list", 1))?;
        visitor.visit_seq(SeqDeserializer::new(once(item)))
    }

    fn deserialize_tuple<V: Visitor<'de>>(self, len: usize, visitor: V) -> Result<V::Value, Error> {
        let (part, item) = self.enter(Shape::Container("tuple", len))?;
        let items = repeat_n(self.filler(), part).chain(repeat_n(item, len - part));
        visitor.visit_seq(SeqDeserializer::new(items))
    }

    fn deserialize_tuple_struct<V: Visitor<'de>>(
        self,
        _: &str,
        len: usize,
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.deserialize_tuple(len, visitor)
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        let (part, item) = self.enter(Shape::Container("map", 2))?;
        let key = if part == 0 { item } else { self.filler() };
        visitor.visit_map(MapDeserializer::new(once((key, item))))
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        fields: Names,
        visitor: V,
    ) -> Result<V::Value, Error> {
        let (part, item) = self.enter(Shape::Named(name, fields))?;
        let entries = fields[part..].iter().map(|field| (*field, item));
        visitor.visit_map(MapDeserializer::new(entries))
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        name: &'static str,
        variants: Names,
        visitor: V,
    ) -> Result<V::Value, Error> {
        let (part, content) = self.enter(Shape::Named(name, variants))?;
        visitor.visit_enum(Variant(variants[part], content))
    }
}

impl IntoDeserializer<'_> for Probe<'_> {
    type Deserializer = Self;

    fn into_deserializer(self) -> Self {
        self
    }
}

struct Variant<'a>(&'static str, Probe<'a>);

impl<'de, 'a> de::EnumAccess<'de> for Variant<'a> {
    type Error = Error;
    type Variant = Probe<'a>;

    fn variant_seed<S: DeserializeSeed<'de>>(
        self,
        seed: S,
    ) -> Result<(S::Value, Probe<'a>), Error> {
        Ok((
            seed.deserialize(de::value::StrDeserializer::<Error>::new(self.0))?,
            self.1,
        ))
    }
}

impl<'de> de::VariantAccess<'de> for Probe<'_> {
    type Error = Error;

    fn unit_variant(self) -> Result<(), Error> {
        self.enter(Shape::Plain("-")).map(drop)
    }

    fn newtype_variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<S::Value, Error> {
        seed.deserialize(self)
    }

    fn tuple_variant<V: Visitor<'de>>(self, len: usize, visitor: V) -> Result<V::Value, Error> {
        de::Deserializer::deserialize_tuple(self, len, visitor)
    }

    fn struct_variant<V: Visitor<'de>>(self, fields: Names, visitor: V) -> Result<V::Value, Error> {
        de::Deserializer::deserialize_struct(self, "", fields, visitor)
    }
}

/// Describes the type at `path` in `T`, and adds the structs and enums that it uses to `named`.
fn describe<T: DeserializeOwned>(
    path: &[usize],
    named: &mut BTreeMap<(&str, Names), String>,
) -> String {
    let found = Cell::new(None);
    drop(T::deserialize(Probe {
        path: Some(path),
        found: &found,
    }));
    let part = |index, named: &mut _| describe::<T>(&[path, &[index]].concat(), named);

    match found.get() {
        // The made-up value before this part was refused.
        None => "?".to_owned(),
        Some(Shape::Plain(name)) => name.to_owned(),
        Some(Shape::Container(name, count)) => {
            let parts = Vec::from_iter((0..count).map(|index| part(index, named)));
            format!("{name}<{}>", parts.join(", "))
        }
        Some(Shape::Named(name, keys)) if named.contains_key(&(name, keys)) => name.to_owned(),
        Some(Shape::Named(name, keys)) => {
            // A type can contain itself.
            named.insert((name, keys), String::new());
            let mut parts = Vec::new();
            for (index, key) in keys.iter().enumerate() {
                parts.push(format!("{key}: {}", part(index, named)));
            }

            if name.is_empty() {
                named.remove(&(name, keys));
                return format!("{{ {} }}", parts.join(", "));
            }
            named.insert((name, keys), parts.join("\n    "));
            name.to_owned()
        }
    }
}

/// If this fails, rows of older versions may have become unreadable. See "Compatibility" in
/// docs/development/releasing.md before you update the snapshot.
#[test]
fn stored_formats_are_unchanged() {
    let mut text = String::new();
    for (migration, format) in MIGRATIONS.iter().zip(1..) {
        let hash = to_hex(&fingerprint(migration.as_bytes()));
        writeln!(text, "migration {format}: {hash}").unwrap();
    }

    let mut named = BTreeMap::new();
    for (table, body) in [
        (
            "maintenance",
            describe::<record::Maintenance>(&[], &mut named),
        ),
        (
            "regression",
            describe::<record::canary::Regression>(&[], &mut named),
        ),
        (
            "rollout",
            describe::<record::rollout::Rollout>(&[], &mut named),
        ),
        ("transition", describe::<ProblemTransition>(&[], &mut named)),
        (
            "fault",
            describe::<alerts::problem::FindingRecord>(&[], &mut named),
        ),
        (
            "alert",
            describe::<alerts::alert::AlertRecord>(&[], &mut named),
        ),
        ("trend", describe::<health::trend::Trends>(&[], &mut named)),
    ] {
        writeln!(text, "{table}.body: {body}").unwrap();
    }
    for ((name, _), parts) in named {
        writeln!(text, "\n{name}\n    {parts}").unwrap();
    }
    expect_file!["../../../../schema/stored.txt"].assert_eq(&text);
}
