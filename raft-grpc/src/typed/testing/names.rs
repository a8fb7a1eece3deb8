//! The fields and variants that serde writes for a value. Its bytes cannot tell them from a user's
//! keys and texts, but a serializer can.

use std::collections::BTreeSet;

use serde::de::value::Error;
use serde::ser::{self, Serialize, Serializer};

/// The path of each field and variant, such as `Enqueue.job.urgent`. The fields of a tuple have
/// their positions as names: `Set.1.Off`. The items of a list or a map share one path, and a variant
/// in a map's key is under `key`.
///
/// # Errors
/// Those of the value's `Serialize`.
pub fn names_in(value: &impl Serialize) -> Result<BTreeSet<String>, Error> {
    let mut found = BTreeSet::new();
    value.serialize(Place::new(String::new(), &mut found))?;
    Ok(found)
}

type Name = &'static str;

/// The serializer of one part of the value, and of its members.
struct Place<'a> {
    path: String,
    /// The name of the struct that is written here.
    type_name: Name,
    /// The key of the next value of a map, if it is a field's name.
    key: Option<String>,
    /// The position of the next field of a tuple.
    position: usize,
    found: &'a mut BTreeSet<String>,
}

/// What a part has turned out to be.
enum Written {
    Text(String),
    UnitVariant { type_name: Name, variant: Name },
    Other,
}

impl<'a> Place<'a> {
    const fn new(path: String, found: &'a mut BTreeSet<String>) -> Self {
        Self { path, type_name: "", key: None, position: 0, found }
    }

    fn path_of(&self, name: &str) -> String {
        if self.path.is_empty() { name.into() } else { format!("{}.{name}", self.path) }
    }

    fn enter(&mut self, variant: &str) {
        self.path = self.path_of(variant);
        self.found.insert(self.path.clone());
    }

    fn item<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<Written, Error> {
        value.serialize(Place::new(self.path.clone(), self.found))
    }

    fn tuple_field<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<Written, Error> {
        let path = self.path_of(&self.position.to_string());
        self.position += 1;
        self.found.insert(path.clone());
        value.serialize(Place::new(path, self.found))
    }

    fn field<T: Serialize + ?Sized>(&mut self, name: &str, value: &T) -> Result<(), Error> {
        let path = self.path_of(name);
        self.found.insert(path.clone());

        // Under `serde(tag)`, the first field names the variant to which the others belong.
        match value.serialize(Place::new(path, self.found))? {
            Written::Text(variant) if is_name::<T>() => self.enter(&variant),
            Written::UnitVariant { type_name, variant } if type_name == self.type_name => {
                self.enter(variant);
            }
            _ => {}
        }
        Ok(())
    }
}

/// Under `flatten` and `tag`, derived code writes names as `str`. A user's text has an owned type.
fn is_name<T: ?Sized>() -> bool {
    std::any::type_name::<T>() == std::any::type_name::<str>()
}

macro_rules! scalars {
    ($($method:ident($($type:ty)?))*) => {$(
        fn $method(self $(, _: $type)?) -> Result<Written, Error> {
            Ok(Written::Other)
        }
    )*};
}

impl Serializer for Place<'_> {
    type Ok = Written;
    type Error = Error;
    type SerializeSeq = Self;
    type SerializeTuple = Self;
    type SerializeTupleStruct = Self;
    type SerializeTupleVariant = Self;
    type SerializeMap = Self;
    type SerializeStruct = Self;
    type SerializeStructVariant = Self;

    scalars! {
        serialize_bool(bool) serialize_char(char) serialize_bytes(&[u8])
        serialize_i8(i8) serialize_i16(i16) serialize_i32(i32) serialize_i64(i64) serialize_i128(i128)
        serialize_u8(u8) serialize_u16(u16) serialize_u32(u32) serialize_u64(u64) serialize_u128(u128)
        serialize_f32(f32) serialize_f64(f64)
        serialize_none() serialize_unit() serialize_unit_struct(Name)
    }

    fn serialize_str(self, text: &str) -> Result<Written, Error> {
        Ok(Written::Text(text.into()))
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Result<Written, Error> {
        value.serialize(self)
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(
        self,
        _: Name,
        value: &T,
    ) -> Result<Written, Error> {
        value.serialize(self)
    }

    fn serialize_unit_variant(
        mut self,
        type_name: Name,
        _: u32,
        variant: Name,
    ) -> Result<Written, Error> {
        self.enter(variant);
        Ok(Written::UnitVariant { type_name, variant })
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        mut self,
        _: Name,
        _: u32,
        variant: Name,
        value: &T,
    ) -> Result<Written, Error> {
        self.enter(variant);
        value.serialize(self).map(|_| Written::Other)
    }

    fn serialize_tuple_variant(
        mut self,
        _: Name,
        _: u32,
        variant: Name,
        _: usize,
    ) -> Result<Self, Error> {
        self.enter(variant);
        Ok(self)
    }

    fn serialize_struct_variant(
        mut self,
        _: Name,
        _: u32,
        variant: Name,
        _: usize,
    ) -> Result<Self, Error> {
        self.enter(variant);
        Ok(self)
    }

    fn serialize_struct(self, type_name: Name, _: usize) -> Result<Self, Error> {
        Ok(Self { type_name, ..self })
    }

    fn serialize_seq(self, _: Option<usize>) -> Result<Self, Error> {
        Ok(self)
    }

    fn serialize_tuple(self, _: usize) -> Result<Self, Error> {
        Ok(self)
    }

    fn serialize_tuple_struct(self, _: Name, _: usize) -> Result<Self, Error> {
        Ok(self)
    }

    fn serialize_map(self, _: Option<usize>) -> Result<Self, Error> {
        Ok(self)
    }

    fn is_human_readable(&self) -> bool {
        false
    }
}

impl ser::SerializeMap for Place<'_> {
    type Ok = Written;
    type Error = Error;

    fn serialize_key<T: Serialize + ?Sized>(&mut self, key: &T) -> Result<(), Error> {
        self.key = match key.serialize(Place::new(self.path_of("key"), self.found))? {
            Written::Text(name) if is_name::<T>() => Some(name),
            _ => None,
        };
        Ok(())
    }

    fn serialize_value<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), Error> {
        match self.key.take() {
            Some(name) => self.field(&name, value),
            None => self.item(value).map(drop),
        }
    }

    fn end(self) -> Result<Written, Error> {
        Ok(Written::Other)
    }
}

macro_rules! collections {
    ($($collection:ident::$method:ident($($name:ident)?) => $member:ident)*) => {$(
        impl ser::$collection for Place<'_> {
            type Ok = Written;
            type Error = Error;

            fn $method<T: Serialize + ?Sized>(
                &mut self,
                $($name: Name,)?
                value: &T,
            ) -> Result<(), Error> {
                self.$member($($name,)? value).map(drop)
            }

            fn end(self) -> Result<Written, Error> {
                Ok(Written::Other)
            }
        }
    )*};
}

collections! {
    SerializeSeq::serialize_element() => item
    SerializeTuple::serialize_element() => tuple_field
    SerializeTupleStruct::serialize_field() => tuple_field
    SerializeTupleVariant::serialize_field() => tuple_field
    SerializeStruct::serialize_field(name) => field
    SerializeStructVariant::serialize_field(name) => field
}
