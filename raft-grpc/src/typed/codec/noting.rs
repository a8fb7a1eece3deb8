//! A serializer around another one, which notes how many `Some`s lie directly around each null.

use std::cell::RefCell;

use serde::ser::{self, Serialize, Serializer};

/// A value, a serializer or one of its collections, at one place in the whole value.
pub(super) struct Noting<'a, T> {
    inner: T,
    /// The `Some`s that have begun since the last token.
    somes: u8,
    /// That number for each null so far.
    nulls: &'a RefCell<Vec<u8>>,
}

impl<'a, T> Noting<'a, T> {
    pub(super) const fn new(inner: T, nulls: &'a RefCell<Vec<u8>>) -> Self {
        Self { inner, somes: 0, nulls }
    }

    fn on_null(self) -> T {
        self.nulls.borrow_mut().push(self.somes);
        self.inner
    }
}

impl<T: Serialize + ?Sized> Serialize for Noting<'_, &T> {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        self.inner.serialize(Noting { inner: to, somes: self.somes, nulls: self.nulls })
    }
}

macro_rules! forward_scalars {
    ($($method:ident($type:ty))*) => {$(
        fn $method(self, value: $type) -> Result<S::Ok, S::Error> {
            self.inner.$method(value)
        }
    )*};
}

macro_rules! forward_collections {
    ($($method:ident($($argument:ident: $type:ty),*) -> $collection:ident)*) => {$(
        type $collection = Noting<'a, S::$collection>;

        fn $method(self, $($argument: $type),*) -> Result<Self::$collection, S::Error> {
            Ok(Noting::new(self.inner.$method($($argument),*)?, self.nulls))
        }
    )*};
}

type Name = &'static str;

impl<'a, S: Serializer> Serializer for Noting<'a, S> {
    type Ok = S::Ok;
    type Error = S::Error;

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Result<S::Ok, S::Error> {
        // With a wrong count the value does not read back, and is refused.
        let somes = self.somes.saturating_add(1);
        self.inner.serialize_some(&Noting { inner: value, somes, nulls: self.nulls })
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(
        self,
        name: Name,
        value: &T,
    ) -> Result<S::Ok, S::Error> {
        // It has no token of its own, so the count goes on.
        let value = Noting { inner: value, somes: self.somes, nulls: self.nulls };
        self.inner.serialize_newtype_struct(name, &value)
    }

    fn serialize_none(self) -> Result<S::Ok, S::Error> {
        self.on_null().serialize_none()
    }

    fn serialize_unit(self) -> Result<S::Ok, S::Error> {
        self.on_null().serialize_unit()
    }

    fn serialize_unit_struct(self, name: Name) -> Result<S::Ok, S::Error> {
        self.on_null().serialize_unit_struct(name)
    }

    fn serialize_unit_variant(
        self,
        name: Name,
        index: u32,
        variant: Name,
    ) -> Result<S::Ok, S::Error> {
        self.inner.serialize_unit_variant(name, index, variant)
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        name: Name,
        index: u32,
        variant: Name,
        value: &T,
    ) -> Result<S::Ok, S::Error> {
        self.inner.serialize_newtype_variant(name, index, variant, &Noting::new(value, self.nulls))
    }

    fn is_human_readable(&self) -> bool {
        self.inner.is_human_readable()
    }

    forward_scalars! {
        serialize_bool(bool) serialize_char(char) serialize_str(&str) serialize_bytes(&[u8])
        serialize_i8(i8) serialize_i16(i16) serialize_i32(i32) serialize_i64(i64) serialize_i128(i128)
        serialize_u8(u8) serialize_u16(u16) serialize_u32(u32) serialize_u64(u64) serialize_u128(u128)
        serialize_f32(f32) serialize_f64(f64)
    }

    forward_collections! {
        serialize_seq(length: Option<usize>) -> SerializeSeq
        serialize_map(length: Option<usize>) -> SerializeMap
        serialize_tuple(length: usize) -> SerializeTuple
        serialize_tuple_struct(name: Name, length: usize) -> SerializeTupleStruct
        serialize_struct(name: Name, length: usize) -> SerializeStruct
        serialize_tuple_variant(name: Name, index: u32, variant: Name, length: usize)
            -> SerializeTupleVariant
        serialize_struct_variant(name: Name, index: u32, variant: Name, length: usize)
            -> SerializeStructVariant
    }
}

macro_rules! forward_members {
    ($($collection:ident { $($method:ident($($field:ident)?))* })*) => {$(
        impl<C: ser::$collection> ser::$collection for Noting<'_, C> {
            type Ok = C::Ok;
            type Error = C::Error;

            $(fn $method<T: Serialize + ?Sized>(
                &mut self,
                $($field: Name,)?
                value: &T,
            ) -> Result<(), C::Error> {
                self.inner.$method($($field,)? &Noting::new(value, self.nulls))
            })*

            fn end(self) -> Result<C::Ok, C::Error> {
                self.inner.end()
            }
        }
    )*};
}

forward_members! {
    SerializeSeq { serialize_element() }
    SerializeMap { serialize_key() serialize_value() }
    SerializeTuple { serialize_element() }
    SerializeTupleStruct { serialize_field() }
    SerializeTupleVariant { serialize_field() }
    SerializeStruct { serialize_field(field) }
    SerializeStructVariant { serialize_field(field) }
}
